"""Two nodes, and ``ringward shadow`` between them."""

from __future__ import annotations

import json
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import Run, _no_contexts, address, run
from tests.support.patience import PATIENCE_S
from tests.support.programs import node, read_until, started
from tests.tools.shadow.harness import fill

__all__ = ("_no_contexts", "address", "run")


class Shadow:
    """The running command. After ``stop``, ``lines`` has what it printed: a JSON value each."""

    def __init__(self, process: Any, grpc: str, http: str) -> None:
        self.grpc = grpc
        self.http = http
        self.lines: list[dict[str, Any]] = []
        self.process = process

    def stop(self, *, code: int = 0) -> dict[str, Any]:
        """Interrupt it; the last summary."""
        self.process.send_signal(signal.SIGINT)
        output, errors = self.process.communicate(timeout=PATIENCE_S)
        assert self.process.returncode == code, output + errors
        self.lines = [json.loads(line) for line in output.splitlines()]
        return self.lines[-1]["summary"]

    @property
    def differences(self) -> list[dict[str, str]]:
        return [line["difference"] for line in self.lines if "difference" in line]


@pytest.fixture(scope="session")
def other_address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Where another node serves, with data of its own."""
    with node(tmp_path_factory.mktemp("other")) as (_, found):
        yield found


@pytest.fixture
def tenant(request: pytest.FixtureRequest) -> str:
    """One for each test."""
    return request.node.name.replace("_", "-")[-60:]


@pytest.fixture
def tenants(run: Run, address: str, other_address: str, tenant: str) -> Callable[[str], Run]:
    """Runs a command at one of the nodes, on the test's tenant, which has the same schema and data at both."""

    def at(place: str) -> Run:
        def ringward(*words: str, stdin: str | None = None, code: int = 0) -> Any:
            result = run(*words, "--address", place, "--tenant", tenant, stdin=stdin)
            assert result.exit_code == code, result.output
            return result

        return ringward

    for place in (address, other_address):
        fill(at(place))
    return at


@pytest.fixture
def shadow(tmp_path: Path) -> Callable[..., Any]:
    """Starts the command between two systems."""

    @contextmanager
    def shadow(primary: str, second: str, *options: str) -> Iterator[Shadow]:
        ports = ("--host=127.0.0.1", "--grpc-port=0", "--http-port=0", "--output=json")
        words = ("shadow", "--primary", primary, "--address", second, *ports, *options)
        with started(*words, home=tmp_path) as process:
            grpc, http = (read_until(process, "passed on", from_stderr=True).split()[1] for _ in range(2))
            yield Shadow(process, f"127.0.0.1:{grpc}", f"127.0.0.1:{http}")

    return shadow
