"""A node whose database loses its newest writes, at a chosen call of a command."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path
from unittest.mock import patch

from ringward.convert import tuple_from_proto
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1.backup_pb2 import BackupReadTenantRequest, BackupReadTenantResponse
from ringward.tools.client.change_request import IMPORT
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.local.ports import free_port
from tests.support.filled_nodes import on_postgres, serving
from tests.support.postgres import migrate, postgres_server, replica_of
from tests.support.programs import RINGWARD

WRITE = "/base.v1.Data/Write"


class RestoredFile:
    """A node on SQLite. ``fail_over`` restarts it on the copy that ``lag`` took."""

    def __init__(self, stack: ExitStack, home: Path, *options: str) -> None:
        self._file = home / "node.db"
        self._copy = home / "copy.db"
        self._running = stack.enter_context(ExitStack())
        database = ("--database-engine=sqlite", f"--database-uri={self._file}", f"--grpc-port={free_port()}")
        self._serving = lambda: serving(home, *database, *options)
        self.restart()

    def lag(self) -> None:
        _copy_database(self._file, self._copy)

    def fail_over(self) -> None:
        self._running.close()
        _copy_database(self._copy, self._file)
        self.restart()

    def restart(self) -> None:
        self._running.close()
        self.node = self._running.enter_context(self._serving())


class PromotedStandby:
    """A node on PostgreSQL. ``fail_over`` moves it to a standby that ``lag`` has cut off and promoted."""

    def __init__(self, stack: ExitStack, home: Path, *options: str, code: str = RINGWARD) -> None:
        self.database = LaggingPair(stack)
        self.lag = self.database.lag
        uri = self.database.primary.uri()
        migrate(uri)
        self.node = stack.enter_context(serving(home, *on_postgres(uri), *options, code=code))

    def fail_over(self) -> None:
        self.database.fail_over()
        self._wait_for_node()

    def restart(self) -> None:
        self.database.primary.stop()
        self.database.primary.start()
        self._wait_for_node()

    def _wait_for_node(self) -> None:
        request = BackupReadTenantRequest(tenant_id="t1")
        RetryingCaller(self.node).call("/ringward.v1.Backup/ReadTenant", request, BackupReadTenantResponse)


class LaggingPair:
    """A primary, and a standby with which it swaps ports."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self.primary = stack.enter_context(postgres_server(synchronous_commit="on"))

    def lag(self) -> None:
        self._standby = self._stack.enter_context(replica_of(self.primary))
        self._standby.execute("SELECT pg_promote()")

    def fail_over(self) -> None:
        old = self.primary
        servers = [replace(self._standby, port=old.port), replace(old, port=self._standby.port)]
        old.stop("immediate")
        self._standby.stop()
        for server in servers:
            server.configure(port=str(server.port))
            server.start()
        self.primary = servers[0]


@contextmanager
def after_calls(method: str, actions: Mapping[int, Callable[[], object]]) -> Iterator[list]:
    """Run each action once so many calls of the method have been answered, and yield the requests of these calls.

    ``WRITE`` also stands for the call that writes relationships as text.
    """
    methods = (WRITE, IMPORT) if method == WRITE else (method,)
    perform = NodeClient.perform
    numbers = count(1)
    requests = []

    def performing(node, step, *rest):
        response = perform(node, step, *rest)
        if getattr(step, "method", "") in methods:
            requests.append(step.request)
            actions.get(next(numbers), lambda: None)()
        return response

    with patch.object(NodeClient, "perform", performing):
        yield requests


def written_by(request) -> list[RelationTuple]:
    if hasattr(request, "tuples"):
        return list(map(tuple_from_proto, request.tuples))
    return list(map(RelationTuple.parse, request.relationships))


def interrupt() -> None:
    raise KeyboardInterrupt


def _copy_database(source: Path, target: Path) -> None:
    with closing(sqlite3.connect(source)) as read, closing(sqlite3.connect(target)) as written:
        read.backup(written)
