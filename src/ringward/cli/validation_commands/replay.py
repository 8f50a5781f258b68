"""``ringward replay``: reports whose access would change under another schema."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import chain
from typing import Any

import click

from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.node_commands.command import FAILED, ClientCommand, connected_to
from ringward.cli.node_commands.output import format_options
from ringward.cli.progress import progress_shown
from ringward.cli.schema_commands.sources import compile_or_exit, load_schema
from ringward.cli.terminal import give_up, say
from ringward.tools.client.connection import NodeClient
from ringward.tools.documents.documents import STANDARD_INPUT, UnusableFile
from ringward.tools.documents.text_file import open_text_writer
from ringward.tools.replay.batches import replay_checks
from ringward.tools.replay.comparison import ReplayComparison, ReplayedBatch
from ringward.tools.replay.record_reader import RecordReader
from ringward.tools.replay.report_text import result_lines, text_lines
from ringward.tools.replay.reports import REPORTS, ReplayReport, form_of
from ringward.tools.replay.summary import ReplaySummary

FLIPPED = 1  # the exit code if an answer has changed from allowed to denied, or the other way round

_EPILOG = """\b
Examples:
  ringward replay decisions.jsonl --schema new.perm
  ringward replay decisions.jsonl* --schema new.perm --report flips.html --report flips.jsonl
  ringward replay decisions.jsonl --against staging.example.com:3478
  zcat old.gz | ringward replay - --schema new.perm --output json

Exit code: 0 nobody gains or loses access, 1 somebody does, 2 it failed, or records could not be read or judged."""


@click.command(cls=ClientCommand, takes_tenant=False, epilog=_EPILOG, short_help="Tell whose access a schema changes.")
@click.argument("places", nargs=-1, required=True, type=DOCUMENT_PATH, metavar="FILE...")
@click.option(
    "--schema",
    "sources",
    type=DOCUMENT_PATH,
    multiple=True,
    metavar="FILE|FOLDER|URL",
    help="To answer under; else the latest. Repeat it for each file of a schema.",
)
@click.option("--against", default="", metavar="NODE", help="Another node to ask: HOST:PORT, or a saved connection.")
@click.option("--tenant", "wanted_tenant", default="", help="Only its records; else those of all.")
@format_options([*REPORTS], "What to print.")
@click.option(
    "--report", "files", multiple=True, metavar="FILE", help="A report to write, by its name: .html, .json, …"
)
@click.option("--calls", type=click.IntRange(1, 64), default=4, show_default=True, help="How many at once.")
def replay(
    node: NodeClient,
    places: Sequence[str],
    sources: Sequence[str],
    against: str,
    wanted_tenant: str,
    files: Sequence[str],
    **given: Any,
) -> None:
    """Answer recorded checks again under another schema, and list who would gain and who would lose access.

    FILE is from the decision log: JSON lines, also compressed; `-` is standard input. The schema need not be stored.
    """
    _check_file_arguments(places, sources, files)
    schema = ""
    sources = [*filter(None, sources)]
    if sources:
        composed = load_schema(sources)
        # Compile locally, so that errors are reported with their lines before any call is made.
        compile_or_exit(composed)
        schema = composed.text
    reader = RecordReader(places, tenant=wanted_tenant, default_tenant=node.tenant)
    with ExitStack() as stack:
        asked = stack.enter_context(connected_to(against)) if against else node
        summary = ReplaySummary(", ".join(sources), asked.address, original=node.address if against else "")
        comparison = ReplayComparison(asked, node, schema=schema, wants_reason=summary.wants_reason)
        try:
            reader.ensure_readable()
            with _reports(files, given["output"]) as reports:
                _replay(reader, comparison, summary, reports, calls=given["calls"])
                for report in reports:
                    report.finish(summary)
        except UnusableFile as error:
            give_up(*error.problems, code=FAILED)
    is_for_people = given["output"] == "text"
    for line in text_lines(summary) if is_for_people else result_lines(summary):
        say(line.text, style=line.style, is_error=not is_for_people)
    if summary.groups:
        raise click.exceptions.Exit(FLIPPED)
    if summary.damaged_count:
        place, reason = summary.damaged[0]
        give_up(f"not all could be read; {place}: {reason}", code=FAILED)
    if not summary.is_complete:
        raise click.exceptions.Exit(FAILED)


def _replay(
    reader: RecordReader,
    comparison: ReplayComparison,
    summary: ReplaySummary,
    reports: Sequence[ReplayReport],
    *,
    calls: int,
) -> None:
    """Replay all records, adding the results to the summary and the reports.

    Raises:
        UnusableFile: There are no records.
        CallFailed: A call fails.
    """
    checks = iter(reader)
    first = next(checks, None)
    if first is None:
        others = f" of this tenant, but of {', '.join(sorted(reader.other_tenants))}" if reader.other_tenants else ""
        raise UnusableFile(f"there are no records{others}")
    comparison.ensure_possible(first)
    with progress_shown(lambda: summary.counts.checks, done="replayed", share=reader.share_read) as update_progress:

        def settle(batch: ReplayedBatch) -> None:
            for flip in summary.add(batch):
                for report in reports:
                    report.add(flip)
            update_progress()

        replay_checks(chain([first], checks), comparison, settle, calls=calls)
    summary.cut = reader.cut
    summary.damaged = reader.damaged
    summary.damaged_count = reader.damaged_count


@contextmanager
def _reports(files: Sequence[str], output: str) -> Iterator[Sequence[ReplayReport]]:
    """Yield a report for each file, and one for standard output unless its format is ``text``.

    Raises:
        UnusableFile: A file cannot be written.
    """
    place = ""
    try:
        with ExitStack() as stack:
            reports = []
            for place in dict.fromkeys(files):
                reports.append(REPORTS[form_of(place)](stack.enter_context(open_text_writer(place))))
            if output != "text":
                reports.append(REPORTS[output](stack.enter_context(open_text_writer(STANDARD_INPUT))))
            yield reports
    except OSError as error:
        # An error without a file name, such as a broken pipe, is left to the common exit codes.
        if error.filename is None:
            raise
        raise UnusableFile(f"cannot write {place}: {(error.strerror or str(error)).lower()}") from error


def _check_file_arguments(places: Sequence[str], sources: Sequence[str], files: Sequence[str]) -> None:
    """End the command if standard input would be read twice, or a report has an unknown format or replaces an input."""
    read = [*places, *sources]
    if read.count(STANDARD_INPUT) > 1:
        raise click.UsageError("only one FILE can be -, standard input")
    for file in files:
        try:
            form_of(file)
        except ValueError as error:
            raise click.BadParameter(str(error), param_hint="--report") from error
        if any(os.path.realpath(file) == os.path.realpath(place) for place in read):
            raise click.UsageError(f"--report would replace {file}, which is read")
