"""Chooses the file for the rejected rows of an import, and reports what became of all rows."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from ringward.cli.terminal import say, warn
from ringward.schema.compiled import CompiledSchema, text_of
from ringward.text.documents import UnusableFile
from ringward.text.text_file import TextFile, is_stream
from ringward.transfer.import_log import ImportLog


def rejected_path(files: Sequence[TextFile], chosen: Path | None) -> Path:
    """Return where rejected rows go; by default ``a.csv`` has ``a.rejected.csv``.

    That file is replaced. Raises UnusableFile if it is an input, or holds something other than rejected rows.
    """
    main = files[0].path
    path = chosen or (main.with_suffix(".rejected.csv") if main else Path("import.rejected.csv"))
    if is_stream(path) or not path.exists():
        return path
    head = TextFile(str(path)).head()
    if any(path.samefile(file.path) if file.path else head and head == file.head() for file in files):
        raise UnusableFile(f"{path} is being imported, and rejected rows would replace it; pass another --rejected")
    if head and not (head.lstrip('"').startswith(("line", "reason")) and "reason" in head[:16]):
        raise UnusableFile(f"{path} exists and is not a file of rejected rows; remove it, or pass another --rejected")
    return path


def report_rows(log: ImportLog, schema: CompiledSchema | None, *, done: str) -> None:
    """Print the outcome of a finished import. done: ``written`` or ``would be written``."""
    read, rejected, skipped = log.progress.read, log.progress.rejected, log.progress.skipped
    say(f"rows: {read} read, {read - rejected - skipped} {done}, {rejected} rejected, {skipped} skipped", is_error=True)
    if not rejected:
        return
    say(f"rejected: {rejected} rows, see {log.rejected_file}", style="yellow", is_error=True)
    if schema is None or schema.rules or _has_exclusions(schema):
        warn("the schema has exclusions or rules: until the rejected rows are imported, checks may allow too much")


def _has_exclusions(schema: CompiledSchema) -> bool:
    return any(" not " in text_of(each) for entity in schema.entities.values() for each in entity.permissions.values())
