"""Finds the faults of a PostgreSQL store that still works."""

from __future__ import annotations

from collections.abc import Iterator

from ringward.node.settings import DatabaseSettings
from ringward.node.stores import as_postgres
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding
from ringward.storage.base import Storage


def database_findings(storage: Storage, settings: DatabaseSettings) -> Iterator[ClusterFinding]:
    """Yield the findings about the replica and logins."""
    postgres = as_postgres(storage, settings)
    if postgres is None:
        return
    if postgres.replica and postgres.replica.trouble:
        yield ClusterFinding(
            severity="degraded",
            kind="replica_unused",
            text="the replica is not used, since it does not follow the writer",
            advice="Point database.reader.uri to a standby of the writer.",
        )
    if postgres.do_logins_fail:
        yield ClusterFinding(
            severity="degraded",
            kind="database_login_failing",
            text="new logins to the database fail; the node's log has the reason",
            advice="Give the node the current password. It works only as long as its open connections last.",
        )


def warning_about(storage: Storage, settings: DatabaseSettings) -> str:
    """Return the texts of these findings in one line, for readiness probes and ``NodeLoad.warning``."""
    return "; ".join(finding.text for finding in database_findings(storage, settings))
