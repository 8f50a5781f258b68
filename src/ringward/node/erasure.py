"""Tells an erasure which other nodes may have decision logs of their own.

A node that logs to a file or a collector puts its name into the application name of its PostgreSQL sessions. These and
the ring prove that a node exists, but never that there is no further one: only the caller knows of stopped nodes.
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


def new_node_name() -> str:
    """Return the name by which erasures know this run of a node."""
    return secrets.token_hex(4)


def announcing_log(settings: NodeSettings, node: str) -> DatabaseSettings:
    """Return the settings of the store, with which other nodes see whether this one has a decision log of its own."""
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
        """See ``LogEraser``."""
        return self.engine is DatabaseEngine.POSTGRES

    async def erase(self, erasure: Erasure, *, erased_at: Set[str], node_count: int) -> None:
        """See ``LogEraser``."""
        await self.decisions.erase(erasure, self.node)
        with_logs = await self._nodes_with_logs()
        members = 1 + len(self.cluster.admin.other_nodes()) if self.cluster and with_logs else 1
        known = max(node_count, members, len(with_logs | erased_at))
        if known > len(erased_at):
            problem = f"the erasure has reached {len(erased_at)} of at least {known} nodes"
        elif with_logs and not node_count:
            problem = "it is unknown whether there are any"
        else:
            return
        advice = "give the gRPC addresses of all nodes with --nodes, or set node_count and call each"
        erasure.report.remaining.append(f"{OTHER_NODES}: {problem}; {advice}")

    async def _nodes_with_logs(self) -> set[str]:
        """Return the nodes of a shared database that are known to have a log of their own."""
        if not self.is_postgres:
            return set()
        from ringward.storage.postgres.store import PostgresStorage  # noqa: PLC0415 - loaded by now

        assert isinstance(self.storage, PostgresStorage), "the engine says so"
        names = await self.storage.application_names()
        nodes = {name.removeprefix(_WITH_OWN_LOG) for name in names if name.startswith(_WITH_OWN_LOG)}
        return nodes | {self.node} if self.decisions.file else nodes  # a pooler hides the names
