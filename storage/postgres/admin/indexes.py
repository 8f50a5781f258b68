"""Provides SQL that adds an index to a table while reads and writes go on.

PostgreSQL cannot build the index of a partitioned table concurrently. So each partition gets its own index first, and
the statement for the whole table then only adopts those. A table without partitions is its own single partition.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple


class ConcurrentIndex(NamedTuple):
    """An index with the name ``TABLE_SUFFIX``.

    Attributes:
        definition: The SQL that follows the table's name.
    """

    table: str
    suffix: str
    definition: str
    is_unique: bool = False

    @property
    def creation(self) -> str:
        """SQL that creates the index, and stops writes meanwhile. It reads no row after ``concurrent_builds``."""
        return f"{self._create} IF NOT EXISTS {self.table}_{self.suffix} ON ringward.{self.table} {self.definition}"

    @property
    def unindexed_partitions(self) -> str:
        """SQL for the argument of ``concurrent_builds``."""
        return f"""
        SELECT part.oid::regclass::text, quote_ident(name), built.oid::regclass::text
        FROM pg_class AS part CROSS JOIN LATERAL (SELECT (relname || '_{self.suffix}')::name) AS wanted (name)
        LEFT JOIN pg_class AS built ON (built.relnamespace, built.relname) = (part.relnamespace, name)
        WHERE part.relkind = 'r' AND part.oid IN (
            SELECT 'ringward.{self.table}'::regclass UNION SELECT relid FROM pg_partition_tree('ringward.{self.table}')
        ) AND NOT EXISTS (SELECT FROM pg_index WHERE indexrelid = built.oid AND indisvalid)
        """  # noqa: S608 - names are constants

    def concurrent_builds(self, partitions: Iterable[Sequence[Any]]) -> Iterator[str]:
        """Yield the statements that build the missing indexes; each must run outside a transaction."""
        for partition, name, invalid in partitions:
            if invalid:  # left by an interrupted build
                yield f"DROP INDEX CONCURRENTLY {invalid}"
            yield f"{self._create} CONCURRENTLY {name} ON {partition} {self.definition}"

    @property
    def _create(self) -> str:
        return "CREATE UNIQUE INDEX" if self.is_unique else "CREATE INDEX"
