"""Imports rows into Ringward with the ``ringward import`` of the measured build."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from ringward.bench.operations import Dataset
from ringward.bench.systems.permify import load_tenant
from ringward.bench.systems.system import run_program
from ringward.model.tuples import RelationTuple
from ringward.tools.local.programs import Command


@dataclass(frozen=True, slots=True)
class CommandImport:
    """Implements ``BulkImport`` with a CSV file.

    Attributes:
        options: The options that name the node and the tenant.
    """

    program: Path
    file: Path
    options: Sequence[str]

    @classmethod
    async def prepare(
        cls,
        dataset: Dataset,
        rows: Iterable[RelationTuple],
        folder: Path,
        *,
        program: Path,
        address: str,
        numbers: Iterator[int],
    ) -> CommandImport:
        """Create a tenant with the dataset, and the file unless the folder has it; raise RequestFailed.

        Args:
            numbers: Gives the tenant an id as short as the default ``t1``. Each row and each index entry holds the id.
        """
        file = folder / "relationships.csv"
        if not file.exists():
            write_csv(file, rows)
        # The tables are not analysed, as on a user's first day.
        endpoint = await load_tenant((address,), dataset, None, name=f"i{next(numbers)}")
        return cls(program, file, (f"--address={address}", f"--tenant={endpoint.tenant}"))

    async def run(self, within_s: float) -> None:
        """Import the file, or raise NotStarted."""
        command: Command = (self.program, "import", self.file, *self.options)
        await run_program(command, log=self.file.with_suffix(".log"), within_s=within_s)

    async def count(self, within_s: float) -> int:
        """Return the number of the tenant's relationships, or raise NotStarted."""
        log = self.file.with_name("count.log")
        command: Command = (self.program, "data", "count", f"--timeout={within_s:.0f}s", *self.options)
        await run_program(command, log=log, within_s=within_s)
        return int(log.read_text(encoding="utf-8").splitlines()[-1])


def write_csv(path: Path, rows: Iterable[RelationTuple]) -> None:
    """Write a file for ``ringward import``, and flush it, so that the disk is idle when the import starts."""
    with path.open("w", encoding="utf-8") as file:
        file.write("entity,relation,subject\n")
        file.writelines(f"{row.entity},{row.relation},{row.subject}\n" for row in rows)
        file.flush()
        os.fsync(file.fileno())
