"""``ringward import``: imports relationships and attributes from files into a tenant."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from ringward.cli.arguments import DOCUMENT_PATH, TextForm
from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.import_report import held_back_problems, rejected_path, report_rows, warn_of_ignored_input
from ringward.cli.mistyped_bans import literal_values_option
from ringward.cli.node_commands.command import FAILED, ClientCommand, tenant_in_folder
from ringward.cli.node_commands.undo_id import say_undo_on_write
from ringward.cli.progress import progress_shown
from ringward.cli.terminal import give_up, say, warn
from ringward.cli.transfer_commands.import_target import ImportTarget
from ringward.cli.transfer_commands.memory import collect_garbage_rarely
from ringward.config.postgres_uri import is_postgres_address
from ringward.model.errors import RulesUnavailable
from ringward.schema.compiled import CompiledSchema
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.pace import JobPace
from ringward.tools.client.pages import schema_versions
from ringward.tools.client.retries import TRANSIENT
from ringward.tools.documents.documents import STANDARD_INPUT, UnusableFile
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer.backup.export_file import ExportFile, is_export
from ringward.tools.transfer.backup.folder import ExportFolder, read_folder
from ringward.tools.transfer.backup.restoring import can_resume, remove_example_tenant, restore_definitions
from ringward.tools.transfer.backup.state import client_for
from ringward.tools.transfer.bans.bans_first import StagedImport
from ringward.tools.transfer.file_source import FileSource
from ringward.tools.transfer.files.reading import FileOptions, RowFilter
from ringward.tools.transfer.files.time_columns import parse_date_format, parse_zone
from ringward.tools.transfer.import_log import ImportLog
from ringward.tools.transfer.ledger import WrittenDefinitions
from ringward.tools.transfer.opening import open_source
from ringward.tools.transfer.resuming import FinishedImports, ResumableImport, WriteOptions
from ringward.tools.transfer.source import RowRules
from ringward.tools.transfer.state_files import SavedRequestId, forget_files, unfinished_addresses
from ringward.tools.transfer.writing import copying

REJECTED = 1

_MAX_RATE = 1_000_000

_FILE_OPTIONS = (
    "row",
    "columns",
    "delimiter",
    "encoding",
    "ignore_column",
    "skip_unmatched",
    "literal_ids",
    "literal_values",
    "start_column",
    "end_column",
    "end_inclusive",
    "time_zone",
    "date_format",
    "where",
    "keep_deletions",
)
# Even a malformed address must not be taken for a file name: errors would quote it, and it may hold a password.
_POSTGRES_PREFIX = re.compile(r"postgres(ql)?:", re.IGNORECASE)

_EPILOG = """\b
Examples:
  ringward import relationships.csv --dry-run
  ringward import documents.csv --row 'document:{id}#owner@user:{owner}' --row 'document:{id}$public|{public}'
  ringward import staff.csv --where status=active --end-column leaving --date-format %d/%m/%Y --time-zone UTC
  ringward import seed.json                         bodies of Permify's schema and data writes
  ringward import acme.jsonl --tenant acme          what `ringward export` wrote
  ringward import backup                            the folder of `ringward export --all-tenants`
  ringward import postgres://permify@db/permify --follow
  psql -c 'COPY shares TO STDOUT' | ringward import - --columns doc,who --row 'document:{doc}#viewer@user:{who}'

Run again after a break, it goes on where it was. Exit code: 0 all is imported, 1 rows were rejected, 2 it failed."""


@click.command(
    "import", cls=ClientCommand, epilog=_EPILOG, writes=True, short_help="Import relationships and attributes."
)
@click.argument("place", type=DOCUMENT_PATH, metavar="FILE|postgres://…")
@click.option("--row", multiple=True, metavar="TEMPLATE", help="What a row means. May be given often.")
@click.option("--columns", default="", metavar="NAMES", help="The columns, if the file has no header: a,b,c.")
@click.option("--delimiter", default="", metavar="SIGN", help="Between cells; else found out.")
@click.option("--encoding", default="", help="Of the file, such as cp1252; else UTF-8. A byte-order mark wins.")
@click.option(
    "--ignore-column", multiple=True, metavar="NAME", help="Leave out this unused column. May be given often."
)
@click.option(
    "--where",
    multiple=True,
    type=TextForm(RowFilter.parse, "column=value"),
    help="Import only rows with this value; column!= means not empty. May be given often.",
)
@click.option("--start-column", default="", metavar="NAME", help="The column that says when a relationship starts.")
@click.option("--end-column", default="", metavar="NAME", help="The column that says when it ends.")
@click.option(
    "--end-inclusive", is_flag=True, help="An end that is a date, or 00:00 without a zone, includes that day."
)
@click.option(
    "--date-format",
    type=TextForm(parse_date_format, "format"),
    help="Of ambiguous dates, such as %d/%m/%Y; excel or excel-1904 for serial numbers.",
)
@click.option(
    "--time-zone", type=TextForm(parse_zone, "zone"), help="Of times without one: Europe/Berlin, UTC, +01:00."
)
@click.option("--skip-unmatched", is_flag=True, help="Skip rows that match no template instead of rejecting them.")
@click.option("--literal-ids", is_flag=True, help="Store ids such as *, 1.2E+11 or a banned 7.0 as they are.")
@literal_values_option
@click.option(
    "--schema",
    type=click.Choice(["write", "keep", "force"]),
    help="If the file has another schema than the tenant; force writes it even if it lifts bans or revives grants.",
)
@click.option("--rejected", type=click.Path(path_type=Path), metavar="FILE", help="For rejected rows.")
@click.option("--allow-rejected-bans", is_flag=True, help="Write the grants even if a rejected row may be a ban.")
@click.option("--allow-split-bans", is_flag=True, help="Write the rows that can both deny and allow in batches.")
@click.option("--calls", type=click.IntRange(1, 64), default=4, show_default=True, help="How many at once.")
@click.option("--full-speed", is_flag=True, help="Do not give way to the node's checks.")
@click.option(
    "--rate",
    type=click.IntRange(1, _MAX_RATE),
    metavar="ROWS",
    help="Write at most this many rows a second, to spare the checks of other nodes.",
)
@click.option("--from-start", is_flag=True, help="Do not go on where an earlier run was broken off.")
@click.option("--keep-deletions", is_flag=True, help="Go on even if bans of an earlier run were deleted since.")
@click.option("--follow", is_flag=True, help="Keep up with further writes of a Permify, until Ctrl-C; then compare.")
@click.option("--reconcile", is_flag=True, help="Delete the rows and bundles that Permify does not have.")
@click.option("--dry-run", is_flag=True, help="Write nothing; tell which rows would be rejected.")
def import_file(
    node: NodeClient, place: str, rejected: Path | None, calls: int, from_start: bool, dry_run: bool, **given: Any
) -> None:
    """Import relationships and attributes from a file into a tenant, or all that a Permify has from its database.

    FILE is CSV, TSV, JSON, a schema, a validation file, a store of SpiceDB or OpenFGA, or what `ringward export` wrote;
    `-` is standard input. Rows that cannot be stored go to FILE.rejected.csv, each with its line and the reason. Bans
    are written first, and no grant is written if a rejected row may be a ban.

    An import only adds: it never shortens or removes a relationship, except one that can have a condition, which it
    replaces. An export does not replace even those, so restore it into a new tenant.

    From Permify's database come all tenants, or the one that --tenant names, with schemas and bundles.
    """
    collect_garbage_rarely()
    say_undo_on_write(node)
    if from_start and given["keep_deletions"]:
        raise click.UsageError("--from-start and --keep-deletions do not go together")
    if dry_run:
        warn_of_ignored("full_speed", "rate", "keep_deletions", "allow_split_bans", reason="with --dry-run")
    pace = JobPace() if dry_run else JobPace(is_marked=not given["full_speed"], rate=given["rate"])
    if is_postgres_address(place) or _POSTGRES_PREFIX.match(place):
        from ringward.cli.transfer_commands.import_permify import MirrorOptions, import_permify  # noqa: PLC0415 - takes long

        if names := [name.replace("_", "-") for name in _FILE_OPTIONS if given[name]]:
            raise click.UsageError(f"--{names[0]} is for files; the database of a Permify needs none")
        if given["allow_rejected_bans"] and not given["reconcile"]:
            raise click.UsageError("--allow-rejected-bans is for files and --reconcile; no rejected row stops a copy")
        is_chosen = click.get_current_context().get_parameter_source("tenant") is not ParameterSource.DEFAULT
        wanted = MirrorOptions(
            tenant=node.tenant if is_chosen else "",
            schema=given["schema"],
            rejected=rejected,
            calls=calls,
            is_dry_run=dry_run,
            reconciles=given["reconcile"],
            allows_rejected_bans=given["allow_rejected_bans"],
            allows_split_bans=given["allow_split_bans"],
        )
        import_permify(node, place, wanted, pace=pace, follow=given["follow"], from_start=from_start)
        return
    if names := [name for name in ("follow", "reconcile") if given[name]]:
        raise click.UsageError(f"--{names[0]} is for the database of a Permify")
    if not from_start and place != STANDARD_INPUT:
        _warn_of_other_addresses(node, place)
    run = _import_folder if Path(place).is_dir() else _import_single_file
    run(node, place, rejected=rejected, calls=calls, pace=pace, from_start=from_start, dry_run=dry_run, **given)


def _warn_of_other_addresses(node: NodeClient, place: str) -> None:
    # Only the user knows whether both lead to one database, since even a copy of it has the same mark.
    for address in sorted(unfinished_addresses(_absolute_place(place)) - {node.address}):
        warn(
            f"{place} has an unfinished import through {address}, which only that address resumes. If both addresses"
            " lead to the same tenant, this run writes those rows again, even if they were revoked since"
        )


def _import_single_file(node: NodeClient, place: str, **given: Any) -> None:
    def finish(run: ResumableImport) -> None:
        if not given["dry_run"]:
            node.wait_for_read_lease()
        run.finish()

    _import_one(node, place, on_written=finish, **given)


def _import_folder(node: NodeClient, place: str, **given: Any) -> None:
    """Restore each tenant of an export folder, or the one that --tenant names.

    A tenant that fails does not stop the others, unless the error is transient, such as an outage of the node.
    """
    if given["rejected"]:
        raise click.UsageError("--rejected is for a single file; in a folder, rejected rows go beside each file")
    try:
        folder = read_folder(place, only=tenant_in_folder(node))
        version = [_size_and_mtime(TextFile(file)) for file in folder.files.values()]
        if not given["dry_run"]:
            _prepare_restore(node, folder, from_start=given["from_start"])
    except UnusableFile as error:
        give_up(*error.problems, code=FAILED)
    # A resumed run passes over the finished tenants too, so ids and progress are kept until all are finished.
    route = (_absolute_place(place), node.address)
    saved_id = SavedRequestId((*route, list(folder.files), given["dry_run"]), version, route=route)
    node = node.with_request_id(saved_id.choose(node.access.request_id, from_start=given["from_start"]))
    codes: dict[str, int] = {}
    finished = FinishedImports(given["pace"])
    written = finished.runs
    for tenant, file in folder.files.items():
        say(f"tenant {tenant!r}", is_error=True)
        with _noting_exit_code(codes, tenant):
            _import_one(
                client_for(node, tenant), file, on_written=written.append, on_progress=finished.renew_if_due, **given
            )
    if written and not given["dry_run"]:
        node.wait_for_read_lease()
    # A failover during a later tenant may have lost the writes of an earlier one.
    for each in written:
        with _noting_exit_code(codes, each.node.tenant):
            each.verify()
    if FAILED not in codes.values():
        for each in written:
            each.finish()
        saved_id.finish()
    if codes:
        give_up(f"not completely restored: {', '.join(sorted(codes))}", code=max(codes.values()))


def _prepare_restore(node: NodeClient, folder: ExportFolder, *, from_start: bool) -> None:
    remove_example_tenant(node, folder)
    if from_start:
        # If this run is interrupted, the next must not resume the later tenants from an older one.
        forget_files({_absolute_place(file): tenant for tenant, file in folder.files.items()}, node.address)


@contextmanager
def _noting_exit_code(codes: dict[str, int], tenant: str) -> Iterator[None]:
    """Print a tenant's failure and put its exit code into ``codes``, unless it is transient."""
    try:
        yield
    except click.exceptions.Exit as ended:
        codes[tenant] = ended.exit_code
    except (CallFailed, RulesUnavailable, UnusableFile) as error:
        if isinstance(error, CallFailed) and error.code in TRANSIENT:
            raise
        say(f"error: {error}", style="red", is_error=True)
        codes[tenant] = FAILED


def _import_one(
    node: NodeClient,
    place: str,
    *,
    rejected: Path | None,
    from_start: bool,
    dry_run: bool,
    on_written: Callable[[ResumableImport], None],
    on_progress: Callable[[], None] = lambda: None,
    **given: Any,
) -> None:
    """Import one file into the node's tenant, resuming an interrupted run if possible.

    Args:
        on_written: Called once all rows are written and verified.
        on_progress: Called whenever more rows are written.
    """
    options = _read_options(given)
    target = ImportTarget(node)
    file = TextFile(place, given["encoding"])
    warnings: Iterable[str] = ()
    run = None
    try:
        source = _open_checked(file, options, target=target, encoding=given["encoding"], tenant=node.tenant)
        if isinstance(source, FileSource) and source.shape.export_problem:
            # Programs rely on the code of rejected rows here, and on FAILED for a tenant without a schema.
            code = REJECTED if schema_versions(node) else FAILED
            give_up(source.shape.export_problem, "nothing was written", code=code)
        warn_of_ignored_input(source, options, choice=given["schema"], tenant=node.tenant)
        files = source.files if isinstance(source, FileSource) else [file]
        warnings = source.warnings
        rejected = rejected_path(files, rejected)
        rules: RowRules
        if isinstance(source, ExportFile):
            node = copying(node)
            # If the tenant lacks the export's schema versions, the rows of an earlier run may be gone too.
            from_start = from_start or not can_resume(node, source.state)
            versions, definitions = restore_definitions(node, source.state, choice=given["schema"], is_dry_run=dry_run)
            rules = versions
            schema = versions.latest
        else:
            target.prepare(source, given["schema"], is_dry_run=dry_run)
            source.use_schema(target.schema, target.versions())
            rules = RowRules(target.schema)
            schema = target.with_renames
            definitions = WrittenDefinitions(target.version_ids)
        # The progress of an unfinished import is saved under a digest of this text. It has the form that releases up
        # to 0.9.0 saved, so that their imports are resumed.
        options_text = f"ReadOptions{str(options).removeprefix('FileOptions')[:-1]}, strict=False)"
        # A run resumes only the progress of an import that is the same in all of these.
        subject = (_absolute_place(place), node.address, node.tenant, options_text, rejected.absolute(), dry_run)
        # A stream cannot be resumed: nothing shows that it has the same content as last time.
        is_piped = any(each.path is None for each in files)
        run = ResumableImport(
            node,
            subject,
            version=[_size_and_mtime(each) for each in files],
            rejected=rejected,
            definitions=definitions,
            from_start=from_start or dry_run or is_piped,
        )
        if not given["keep_deletions"]:
            with source.warnings.muted():
                run.verify_skipped_bans(source, rules, schema=schema, pace=given["pace"])
        # Under the export's own schema, a rejected ban had no effect at the source either.
        has_own_schema = isinstance(source, ExportFile) and given["schema"] != "keep"
        allows_rejected_bans = given["allow_rejected_bans"] or has_own_schema
        wanted = WriteOptions(given["calls"], given["pace"], dry_run, allows_rejected_bans, given["allow_split_bans"])
        stages = _write_rows(run, source, rules, wanted, schema=schema, on_progress=on_progress)
    except UnusableFile as error:
        if run and run.written and not dry_run:
            warn("the import stopped midway; the earlier rows that it has written stay")
        give_up(*error.problems, code=FAILED)
    finally:
        for warning in warnings:
            warn(warning)
    if stages.is_stopped:
        give_up(*held_back_problems(run.log, stages, is_dry_run=dry_run), code=FAILED)
    on_written(run)
    _conclude(run.log, stages, has_filters=bool(options.filters), is_dry_run=dry_run)


def _conclude(log: ImportLog, stages: StagedImport, *, has_filters: bool, is_dry_run: bool) -> None:
    """Print the outcome, and end the command with a code if rows are missing."""
    report_rows(log, stages, is_dry_run=is_dry_run)
    if log.progress.rejected:
        raise click.exceptions.Exit(REJECTED)
    if has_filters and 0 < log.progress.read == log.progress.skipped:
        give_up("every row was skipped; check the columns and values of --where", code=FAILED)


def _write_rows(
    run: ResumableImport,
    source: ExportFile | FileSource,
    rules: RowRules,
    options: WriteOptions,
    *,
    schema: CompiledSchema | None,
    on_progress: Callable[[], None],
) -> StagedImport:
    """Write the rows, or only check them in a dry run, and show the progress."""
    done = "would be written" if options.is_dry_run else "written"
    with progress_shown(
        lambda: run.written, done=done, share=source.share_read, is_giving_way=options.pace.is_giving_way
    ) as update_bar:

        def advance() -> None:
            update_bar()
            on_progress()

        ahead = partial(_reading_ahead, source)
        return run.write(source, rules, options, schema=schema, reading_ahead=ahead, on_progress=advance)


@contextmanager
def _reading_ahead(source: ExportFile | FileSource) -> Iterator[None]:
    with ExitStack() as stack, source.warnings.muted():
        for file in source.files if isinstance(source, FileSource) else ():  # an export keeps its own copy of a stream
            stack.enter_context(file.reading_ahead())
        yield


def _open_checked(
    file: TextFile, options: FileOptions, *, target: ImportTarget, encoding: str, tenant: str
) -> ExportFile | FileSource:
    """Open a file, and check that its columns fit the options.

    Raises:
        UnusableFile: The file cannot be read, or does not fit the options.
    """
    if is_export(file):
        if options.filters:
            raise UnusableFile(f"{file.place} is an export, which has no columns for --where to test")
        return ExportFile(file)
    source = open_source(
        file, options, target.kind_of, encoding=encoding, tenant=tenant, has_bans=lambda: target.has_bans
    )
    if errors := source.check_columns():
        raise UnusableFile(*filter(None, [source.shape.export_problem]), *errors, "nothing was written")
    return source


def _read_options(given: Mapping[str, Any]) -> FileOptions:
    delimiter = given["delimiter"].replace("\\t", "\t")
    if len(delimiter) > 1:
        raise click.UsageError(f"--delimiter is one character, got {delimiter!r}")
    return FileOptions(
        columns=given["columns"].split(",") if given["columns"] else (),
        templates=given["row"],
        delimiter=delimiter,
        ignored_columns=given["ignore_column"],
        skip_unmatched=given["skip_unmatched"],
        literal_ids=given["literal_ids"],
        literal_values=given["literal_values"],
        start_column=given["start_column"],
        end_column=given["end_column"],
        end_inclusive=given["end_inclusive"],
        time_zone=given["time_zone"],
        date_format=given["date_format"] or "",
        filters=given["where"],
    )


def _absolute_place(place: str) -> str:
    return place if place == STANDARD_INPUT else str(Path(place).absolute())


def _size_and_mtime(file: TextFile) -> Sequence[int]:
    """Return a file's size and modification time, which change with its content; an empty list for a stream.

    Raises:
        UnusableFile: The file cannot be accessed.
    """
    if file.path is None:
        return []
    try:
        status = file.path.stat()
    except OSError as error:
        raise UnusableFile(f"{file.place}: cannot read: {error.strerror}") from error
    return [status.st_size, status.st_mtime_ns]
