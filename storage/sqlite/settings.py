"""Settings of the embedded store."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class SqliteSettings:
    """Settings of the embedded store; the defaults are safe.

    Attributes:
        busy_timeout_s: How long a write waits while another process holds the file locked, before it fails as
            Unavailable. A longer time survives backups with other tools; a shorter one fails sooner.
        read_busy_timeout_s: The same for a read. Reads run on the event loop, so the whole node waits with them: keep
            it far below what a caller notices.
        cache_bytes: The page cache of each of the two connections. About a third of the file keeps the upper levels of
            every index in memory; more helps only where the operating system's own cache is small.
        max_waiting_writes: How many writes may be queued for one tenant, and how many transactions for the writer
            thread, before further ones are refused. Each holds its request in memory.
        collected_rows: How many rows one transaction of garbage collection removes. A write may wait for one such
            transaction, about 20 µs per row.
    """

    busy_timeout_s: float = 5.0
    read_busy_timeout_s: float = 0.05
    cache_bytes: int = 64 * 1024 * 1024
    max_waiting_writes: int = 1000
    collected_rows: int = 1000
