"""A real Redis of our own: one process on a free port of loopback, nothing on disk."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.needs import require_program
from tests.support.patience import PATIENCE_S
from tests.support.processes import OwnProcess, free_port, free_ports


class OwnRedis(OwnProcess):
    """A Redis that keeps nothing: started again after a stop, it is empty."""

    def __init__(self, folder: Path, port: int, *options: str) -> None:
        command = [_program("redis-server"), "--port", str(port), "--bind", "127.0.0.1", "--dir", str(folder)]
        super().__init__([*command, "--save", "", "--appendonly", "no", *options], folder / "log")
        self.port = port

    def url(self, cluster: str = "ringward", *, user: str = "") -> str:
        """As a node is told; user: ``name:password``."""
        return f"redis://{user and user + '@'}127.0.0.1:{self.port}/0?cluster={cluster}"

    def start(self) -> None:
        """Start, and wait until it listens."""
        super().start()
        self.wait_until_listening(self.port)

    def command(self, *words: str) -> str:
        """What Redis says to a command given by hand."""
        given = [_program("redis-cli"), "-p", str(self.port), *words]
        return subprocess.run(given, capture_output=True, text=True, check=True, timeout=PATIENCE_S).stdout.strip()


@contextmanager
def redis_server(*options: str) -> Iterator[OwnRedis]:
    """A new Redis that runs while the context lasts. options: as on its command line."""
    folder = Path(tempfile.mkdtemp(prefix="ringward-redis-", dir="/tmp"))
    server = OwnRedis(folder, free_port(), *options)
    try:
        server.start()
        yield server
    finally:
        server.stop()
        shutil.rmtree(folder, ignore_errors=True)


@contextmanager
def redis_cluster() -> Iterator[tuple[OwnRedis, OwnRedis]]:
    """Two nodes of a Redis Cluster. The second has the keys of the cluster that is called ``ringward``."""
    with ExitStack() as stack:
        options = [("--cluster-enabled", "yes", "--cluster-port", str(port)) for port in free_ports(2)]
        first, second = (stack.enter_context(redis_server(*each)) for each in options)
        slot = int(first.command("CLUSTER", "KEYSLOT", "{ringward}"))
        first.command("CLUSTER", "ADDSLOTSRANGE", "0", str(slot - 1), str(slot + 1), "16383")
        second.command("CLUSTER", "ADDSLOTS", str(slot))
        first.command("CLUSTER", "MEET", "127.0.0.1", str(second.port), options[1][-1])
        ends_at_s = time.monotonic() + PATIENCE_S
        while not all("cluster_state:ok" in node.command("CLUSTER", "INFO") for node in (first, second)):
            if time.monotonic() > ends_at_s:
                raise RuntimeError("the nodes of the Redis Cluster do not find each other")
            time.sleep(0.05)
        yield first, second


def _program(name: str) -> str:
    return require_program(name, package="redis-server")
