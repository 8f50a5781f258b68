"""Chooses the file for an import's rejected rows, warns of ignored options, and prints the outcome."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import click

from ringward.cli.ignored_options import is_given
from ringward.cli.terminal import say, warn
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.text_file import TextFile, is_stream
from ringward.tools.transfer.backup.export_file import ExportFile
from ringward.tools.transfer.bans.bans_first import StagedImport
from ringward.tools.transfer.file_source import FileSource
from ringward.tools.transfer.files.reading import FileOptions, InputShape
from ringward.tools.transfer.import_log import ImportLog
from ringward.tools.transfer.unused_options import unused_options


def rejected_path(files: Sequence[TextFile], chosen: Path | None) -> Path:
    """Return the file for rejected rows: the chosen one, or by default ``a.rejected.csv`` for the input ``a.csv``.

    Raises:
        UnusableFile: The file, which the import will replace, is an input or holds something other than rejected rows.
    """
    main = files[0].path
    path = chosen or (main.with_suffix(".rejected.csv") if main else Path("import.rejected.csv"))
    if is_stream(path) or not path.exists():
        return path
    head = TextFile(str(path)).head()
    # A stream has no path to compare, but may be redirected from this very file. So compare its first characters.
    is_input = any(path.samefile(file.path) if file.path else head and head == file.head() for file in files)
    if is_input:
        raise UnusableFile(f"{path} is being imported, and rejected rows would replace it; pass another --rejected")
    has_rejected_header = head.lstrip('"').startswith(("line", "reason")) and "reason" in head[:16]
    if head and not has_rejected_header:
        raise UnusableFile(f"{path} exists and is not a file of rejected rows; remove it, or pass another --rejected")
    return path


def warn_of_ignored_input(
    source: ExportFile | FileSource, options: FileOptions, *, choice: str | None, tenant: str
) -> None:
    """Warn of options that have no effect on this source, and if the source names another tenant.

    Args:
        source: An opened source whose columns have been checked.
        choice: The value of ``--schema``.
        tenant: The tenant that gets the rows.
    """
    if isinstance(source, ExportFile):
        shape = InputShape()
        has_schema = bool(source.state.versions)
        named = source.state.id
    else:
        shape = source.shape
        has_schema = source.has_schema()
        named = source.tenant
    if shape.is_retry:
        return  # rejected rows are imported with the options of their source
    for warning in unused_options(options, shape):
        warn(warning)
    if options.literal_values and isinstance(source, ExportFile):
        warn("--literal-values has no effect: the values of an export are always taken literally")
    if options.literal_ids and isinstance(source, ExportFile):
        warn("--literal-ids has no effect: the ids of an export are always taken literally")
    if choice in ("write", "force") and not has_schema:
        warn(f"--schema {choice} has no effect: the input has no schema")
    warn_of_other_tenant(named, tenant)


def warn_of_other_tenant(named: str, tenant: str) -> None:
    """Warn if a file names another tenant than the command's, unless ``--tenant`` has chosen that."""
    is_chosen = is_given(click.get_current_context(), "tenant")
    if named and named != tenant and not is_chosen:
        warn(f"the file names the tenant {named!r}, but the command uses {tenant!r}; --tenant chooses the tenant")


def report_rows(log: ImportLog, stages: StagedImport, *, is_dry_run: bool) -> None:
    """Print the outcome of a finished import."""
    done = "would be written" if is_dry_run else "written"
    read = log.progress.read
    rejected = log.progress.rejected
    skipped = log.progress.skipped
    say(f"rows: {read} read, {read - rejected - skipped} {done}, {rejected} rejected, {skipped} skipped", is_error=True)
    if rejected:
        say(f"rejected: {rejected} rows, see {log.rejected_file}", style="yellow", is_error=True)
    if stages.rejected_bans:
        warn(f"{stages.rejected_bans} of them may be bans: until those are imported, checks may allow too much")


def held_back_problems(log: ImportLog, stages: StagedImport, *, is_dry_run: bool) -> Sequence[str]:
    """Return the errors of an import that has stopped before its grants."""
    rejected = (
        f"rejected: {log.progress.rejected} of {log.progress.read} rows, see {log.rejected_file}."
        f" {stages.rejected_bans} of them may be bans, such as {stages.first_rejected_ban}"
    )
    advice = (
        f"the grants {'would not be' if is_dry_run else 'were not'} written. Correct those rows and import the whole"
        " input again, or pass --allow-rejected-bans to write the grants without them"
    )
    return rejected, advice
