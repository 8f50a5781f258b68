"""Erases from a node's decision log, and finds out whether other nodes may have logs of their own.

A node that logs to a file or a collector puts its name into the application name of its PostgreSQL sessions. So the
running nodes can be seen in ``pg_stat_activity`` and in the ring. Unless both show that this node is alone, the caller
must say how many nodes there are.
"""

from __future__ import annotations

import secrets
from collections.abc import Set
from dataclasses import dataclass, replace

from ringward.api.settings import DecisionSink
from ringward.model.erasure import OTHER_NODES, Erasure
from ringward.node.cluster import Cluster
from ringward.node.decision_log import DecisionLog
from ringward.node.settings import DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.storage.base import Storage

_WITH_OWN_LOG = "ringward decisions "
# Session names that show that this node may not be alone: that of a node without a log of its own, and that of a
# connection pooler, which may hide sessions.
_SIGNS_OF_OTHER_NODES = {"ringward", "pooler"}


def new_node_name() -> str:
    """Return the name by which erasures know this run of a node."""
    return secrets.token_hex(4)


def announcing_log(settings: NodeSettings, node: str) -> DatabaseSettings:
    """Return the database settings, with an application name that announces this node's own log if it has one."""
    database = settings.database
    if database.postgres is None or settings.decisions is None or settings.decisions.sink is DecisionSink.POSTGRES:
        return database
    return replace(database, postgres=replace(database.postgres, application_name=_WITH_OWN_LOG + node))


@dataclass(frozen=True, slots=True)
class NodeLogEraser:
    """Implements ``LogEraser``."""

    node: str
    decisions: DecisionLog
    storage: Storage
    engine: DatabaseEngine
    cluster: Cluster | None

    @property
    def is_postgres(self) -> bool:
        """Whether the store is PostgreSQL, which other nodes may share."""
        return self.engine is DatabaseEngine.POSTGRES

    async def erase(self, erasure: Erasure, *, erased_at: Set[str], node_count: int) -> None:
        """Erase from this node's log, and report if other nodes may have logs; see ``LogEraser``."""
        await self.decisions.erase(erasure, self.node)
        sessions = await self._session_names()
        with_logs = {name.removeprefix(_WITH_OWN_LOG) for name in sessions if name.startswith(_WITH_OWN_LOG)}
        if self.is_postgres and self.decisions.file:
            with_logs.add(self.node)
        # The other members matter only if some node is known to keep a log of its own.
        members = 1 + len(self.cluster.admin.other_nodes()) if self.cluster and with_logs else 1
        known = max(node_count, members, len(with_logs | erased_at))
        if known > len(erased_at):
            problem = f"the erasure has reached {len(erased_at)} of at least {known} nodes"
        # What this node sees is only a lower bound: it can show that a count is too low, but not that it is right.
        elif with_logs and not node_count and (self.cluster or sessions & _SIGNS_OF_OTHER_NODES):
            problem = "it is unknown whether there are any"
        else:
            return
        advice = "give the gRPC addresses of all nodes with --nodes, or set node_count and call each"
        erasure.report.remaining.append(f"{OTHER_NODES}: {problem}; {advice}")

    async def _session_names(self) -> set[str]:
        if not self.is_postgres:
            return set()
        from ringward.storage.postgres.store import PostgresStorage  # noqa: PLC0415 - loaded by now

        assert isinstance(self.storage, PostgresStorage), "the engine says so"
        return await self.storage.application_names()
