"""Settings of the PostgreSQL store."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True, slots=True)
class PostgresSettings:
    """Settings of the PostgreSQL store; only the address has no default.

    The writer and the replica have a pool each, and the limits on connections apply to each pool.

    Attributes:
        writer_uri: The server that takes writes, as ``postgresql://user:password@host:port/database?sslmode=…``.
        reader_uri: A replica, which answers the reads that it is recent enough for; None reads from the writer.
        password_file: Holds the password for both servers, and is read for each new connection. None leaves the
            password to the address, PGPASSWORD or a passfile.
        min_connections: Opened at the start, so that the first requests do not wait for them.
        max_connections: About two per core of the database server, divided among all nodes. More only makes statements
            wait inside the server instead of here.
        lifetime_s: The age at which a connection is replaced. A shorter time follows a name that leads to several
            replicas sooner, at the price of a few milliseconds for each connection.
        lifetime_jitter_s: The most that is added at random to each lifetime, so that not all end together.
        idle_s: A connection that is unused for this long is closed.
        health_check_period_s: How long a connection is silent before either end probes the other. Three unanswered
            probes end it.
        connect_timeout_s: The time limit for opening one connection.
        acquire_timeout_s: How long a request waits for a free connection before it fails as Unavailable.
        statement_timeout_s: The time limit of one statement. It only ends statements that hang, since callers have
            deadlines of their own.
        reader_timeout_s: The same on the replica, after which the writer is asked instead. Keep it below the deadlines
            of callers, or a replica that hangs uses them up.
        max_waiting: How many requests may wait for a connection. Further ones are refused as LimitExceeded, since their
            callers would have given up by the time they were served.
        max_retries: How often a write is retried after a conflict with another one.
        group_commit: Whether concurrent writes share transactions.
        is_behind_pooler: True for pgbouncer in transaction mode and the like: no session settings are sent, and
            statements are not kept prepared, so each is planned anew. None detects a pooler. False keeps statements
            prepared in any case, which pgbouncer 1.21 and newer supports.
        application_name: The name of the sessions, if not the default.
    """

    writer_uri: str = field(repr=False)
    reader_uri: str | None = field(default=None, repr=False)
    password_file: Path | None = None
    min_connections: int = 1
    max_connections: int = 20
    lifetime_s: float = 300.0
    lifetime_jitter_s: float = 60.0
    idle_s: float = 60.0
    health_check_period_s: float = 60.0
    connect_timeout_s: float = 5.0
    acquire_timeout_s: float = 5.0
    statement_timeout_s: float = 30.0
    reader_timeout_s: float = 2.0
    max_waiting: int = 1000
    max_retries: int = 10
    group_commit: bool = True
    is_behind_pooler: bool | None = None
    application_name: str = ""


def place_of(uri: str) -> str:
    """Return ``host:port/database`` of an address, which may be logged: no user, password or options."""
    address = uri.partition("://")[2].partition("?")[0]
    authority, slash, database = address.partition("/")
    return f"{authority.rpartition('@')[2]}{slash}{database}"
