"""Starts Python programs from a fork server that has imported Ringward already, which saves a second for each.

The server is ``python -m tests.support.forking FD SOURCE``. For each request it forks twice, and the test process, a
child subreaper for that moment, adopts the grandchild. So signals, ``waitpid`` and exit codes work as for any child.
"""

from __future__ import annotations

import atexit
import ctypes
import gc
import inspect
import json
import os
import runpy
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from importlib import import_module
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]

APPLICATION = "application"
"""The ``source`` for a user's application. Its server has imported Django and SQLAlchemy, and nothing of Ringward."""

_PRELOADED_FOR_APPLICATIONS = (
    "django.contrib.auth",
    "django.core.management.commands.migrate",
    "django.db.models",
    "django.test",
    "google.protobuf.json_format",
    "grpc",
    "psycopg",
    "sqlalchemy.dialects.postgresql",
    "sqlalchemy.ext.asyncio",
)
_PRELOADED = ("ringward.cli.main", "ringward.storage.postgres.store", "uvloop")
_PRELOADED_UP_TO_0_5 = ("ringward.cli.serve", "ringward.storage.postgres.migrating")
_PRELOADED_SINCE_0_6 = ("ringward.cli.serve_commands.serve", "ringward.storage.postgres.admin.migrating")
_PRELOADED_IF_CURRENT = (
    "ringward.cli.admin_commands.cluster",
    "ringward.cli.node_commands.data",
    "ringward.cli.node_commands.questions",
    "ringward.cli.schema_commands.schema",
    "ringward.cli.shadow_commands.shadow",
    "ringward.cli.transfer_commands.import_data",
    "ringward.cluster.membership.redis",
    "ringward.cluster.membership.serf",
    "tests.support.peers",
)
_READ_AT_START = ("GRPC_", "LANG", "LC_", "LD_", "PYTHON", "TZ")  # prefixes of variables
_OF_SERVER = {"PYTHONUTF8": "1", "TZ": "UTC"}
MAX_REQUEST_BYTES = 1 << 17
_PR_SET_CHILD_SUBREAPER = 36
_forking = threading.Lock()


def python(
    *arguments: str, env: Mapping[str, str] | None = None, source: str = "", **options: Any
) -> subprocess.Popen[Any]:
    """``Popen`` of this Python with ``-c CODE`` or ``-m MODULE`` and further arguments; forked where that is the same.

    Of the options of ``Popen`` it takes ``cwd``, ``text`` and the three standard streams.
    source: the folder from which the code imports another release of Ringward, if it does.
    """
    assert options.keys() <= {"cwd", "text", "stdin", "stdout", "stderr"}, options
    variables = dict(os.environ if env is None else env)
    variables["PYTHONPATH"] = os.pathsep.join(filter(None, (str(ROOT), variables.get("PYTHONPATH"))))
    needs_real_start = any(
        name.startswith(_READ_AT_START) and name != "PYTHONPATH" and value != (os.environ | _OF_SERVER).get(name)
        for name, value in variables.items()
    )
    start = subprocess.Popen if needs_real_start or sys.platform != "linux" else partial(_Forked, source)
    return start([sys.executable, *arguments], env=variables, **options)


def run_python(*arguments: str, **options: Any) -> subprocess.CompletedProcess[str]:
    """Run ``python`` to its end, and capture its output."""
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with python(*arguments, text=True, **pipes, **options) as process:
        try:
            stdout, stderr = process.communicate()
        finally:
            process.kill()
    return subprocess.CompletedProcess(arguments, process.returncode, stdout, stderr)


class _Forked(subprocess.Popen):
    """Replaces the one step of ``Popen`` that creates the process."""

    def __init__(self, source: str, *arguments: Any, **options: Any) -> None:
        self._source = source
        super().__init__(*arguments, **options)

    def _execute_child(self, *given: Any) -> None:
        named = inspect.signature(super()._execute_child).bind(*given).arguments
        streams = [
            named[name] if named[name] != -1 else own for own, name in enumerate(("p2cread", "c2pwrite", "errwrite"))
        ]
        request = json.dumps([named["args"][1:], named["env"], str(named["cwd"] or Path.cwd())])
        prctl = ctypes.CDLL(None).prctl
        with _forking:
            server = _server(self._source)
            server.recv(1)  # it is ready
            prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
            try:
                socket.send_fds(server, [request.encode()], streams)
                self.pid = int(server.recv(20))
            finally:
                prctl(_PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
        self._child_created = True
        ends = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
        self._close_pipe_fds(*(named[name] for name in ends))


@cache
def _server(source: str) -> socket.socket:
    """The connection to this process's fork server for a release, which ends when it is closed."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        process = subprocess.Popen(
            [sys.executable, "-m", __name__, str(theirs.fileno()), source],
            env={"PYTHONPATH": str(ROOT), **_OF_SERVER},
            pass_fds=[theirs.fileno()],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
        )
    atexit.register(process.wait)
    atexit.register(ours.close)
    return ours


def _serve(connection: socket.socket) -> tuple[bytes, Sequence[int]]:
    """Fork for each request. Returns only in a new process, with its request and its standard streams."""
    while True:
        connection.send(b".")
        try:
            request, streams, _, _ = socket.recv_fds(connection, MAX_REQUEST_BYTES, 3)
        except ConnectionResetError:
            request = b""
        if not request:
            os._exit(0)
        reading, writing = os.pipe()
        if not (middle := os.fork()):
            if pid := os.fork():
                os.write(writing, str(pid).encode())
                os._exit(0)
            os.close(reading)
            os.close(writing)
            return request, streams
        os.waitpid(middle, 0)
        for each in (writing, *streams):
            os.close(each)
        connection.send(os.read(reading, 20))
        os.close(reading)


def _preload_ringward(source: str) -> None:
    if source:
        sys.path.insert(0, source)
    is_up_to_0_5 = bool(source) and not Path(source, "ringward/cli/serve_commands").exists()
    moved = _PRELOADED_UP_TO_0_5 if is_up_to_0_5 else _PRELOADED_SINCE_0_6
    for name in (*_PRELOADED, *moved, *(() if source else _PRELOADED_IF_CURRENT)):
        import_module(name)
    parser = import_module("ringward.schema.parser" if is_up_to_0_5 else "ringward.schema.syntax.parser")
    parser.parse_schema("")  # builds the parser's tables


def _main() -> None:
    before = set(os.environ)
    if sys.argv[2] == APPLICATION:
        for name in _PRELOADED_FOR_APPLICATIONS:
            import_module(name)
    else:
        _preload_ringward(sys.argv[2])
    set_by_imports = {name: value for name, value in os.environ.items() if name not in before}
    assert len(os.listdir("/proc/self/task")) == 1, "an import started a thread, which a fork would lose"
    gc.collect()
    gc.freeze()
    gc.unfreeze = lambda: None  # a starting node would visit, and so copy, all pages that it shares with this process
    with socket.socket(fileno=int(sys.argv[1])) as connection:
        request, streams = _serve(connection)

    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    sys.stdin = open(0, encoding="utf-8", errors="surrogateescape", closefd=False)  # noqa: SIM115
    sys.stdout = open(1, "w", encoding="utf-8", errors="surrogateescape", closefd=False)  # noqa: SIM115
    sys.stderr = open(2, "w", 1, encoding="utf-8", errors="backslashreplace", closefd=False)  # noqa: SIM115
    (kind, program, *arguments), variables, folder = json.loads(request)
    os.environ.clear()
    os.environ.update(set_by_imports | variables)
    os.chdir(folder)
    sys.path[:0] = [folder, *variables["PYTHONPATH"].split(os.pathsep)]
    sys.argv = [kind, *arguments]
    if kind == "-m":
        runpy.run_module(program, run_name="__main__", alter_sys=True)
    else:
        exec(program, {"__name__": "__main__"})


def _exit_quickly(code: object) -> None:
    """End as Python does, but without freeing the modules, which would copy all pages shared with the server."""
    if not isinstance(code, int):
        sys.exit(code)
    threading._shutdown()
    atexit._run_exitfuncs()
    with suppress(OSError, ValueError):  # the usual exit reports a broken stream
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)
    sys.exit(code)


if __name__ == "__main__":
    try:
        _main()
    except SystemExit as end:
        _exit_quickly(end.code)
    _exit_quickly(0)
