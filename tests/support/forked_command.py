"""A ``ringward`` for the shell scripts of tests, which runs each command in a process of the fork server.

The file on the PATH is a small program that sends its arguments, variables, folder and standard streams to the test's
process. It passes signals on, and ends as the command does. If it is killed, so is the command.
"""

import json
import os
import select
import socket
import socketserver
import sys
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread

from tests.support.forking import MAX_REQUEST_BYTES, python
from tests.support.programs import FORKED, RINGWARD

_PROGRAM = """#!{python} -IS
import json, os, signal, socket, sys

# A node must have left its ports as soon as this process is killed. The pipe of Bash's <(command) is not passed on.
if not {is_forked} or sys.argv[1:2] == ["serve"] or any("/dev/fd/" in word for word in sys.argv):
    os.execv({python!r}, [{python!r}, "-c", {code!r}, *sys.argv[1:]])
connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
connection.connect({address!r})
variables = dict(os.environ)
variables.pop("LC_CTYPE", None)  # Python has set it, as it has for the fork server
socket.send_fds(connection, [json.dumps([sys.argv[1:], variables, os.getcwd()]).encode()], [0, 1, 2])
pid = int(connection.recv(20))
for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda received, _: os.kill(pid, received))
code = int(connection.recv(20))
os._exit(code if code >= 0 else 128 - code)
"""


@contextmanager
def forked_ringward(folder, code=RINGWARD):
    """Write the program ``ringward`` into a folder. It works while the context lasts. code: as of ``started``."""
    with TemporaryDirectory() as private, _CommandServer(f"{private}/socket", code) as server:
        folder.mkdir(exist_ok=True)
        program = Path(folder, "ringward")
        text = _PROGRAM.format(
            python=sys.executable, code=code, is_forked=code in FORKED, address=server.server_address
        )
        program.write_text(text, encoding="utf-8")
        program.chmod(0o755)
        Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield
        finally:
            server.shutdown()


class _CommandServer(socketserver.ThreadingUnixStreamServer):
    """Runs one command for each connection. Closing it kills those that still run."""

    socket_type = socket.SOCK_SEQPACKET

    def __init__(self, address, code):
        self._code = code
        self._closing = os.eventfd(0)
        super().__init__(address, None)

    def finish_request(self, connection, _address):
        request, streams, _, _ = socket.recv_fds(connection, MAX_REQUEST_BYTES, 3)
        arguments, variables, folder = json.loads(request)
        options = dict(zip(("stdin", "stdout", "stderr"), streams, strict=True))
        process = python("-c", self._code, *arguments, source=FORKED[self._code], env=variables, cwd=folder, **options)
        for stream in streams:
            os.close(stream)
        with suppress(ConnectionError):
            connection.send(str(process.pid).encode())
        events = select.poll()
        for each in (connection, self._closing):
            events.register(each, select.POLLIN)
        while process.poll() is None and not events.poll(2):  # conda-forge's Python has no os.pidfd_open
            pass
        process.kill()  # unless it has ended
        with suppress(ConnectionError):
            connection.send(str(process.wait()).encode())

    def server_close(self):
        os.eventfd_write(self._closing, 1)
        super().server_close()  # waits for the threads
        os.close(self._closing)
