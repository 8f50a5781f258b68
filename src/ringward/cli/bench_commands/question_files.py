"""Reads the input of ``ringward bench checks``: files of questions, and decision logs."""

from __future__ import annotations

import glob
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from ringward.bench.workloads.recorded import RecordedChecks, check_of
from ringward.cli.arguments import parse_lines
from ringward.cli.progress import progress_bar
from ringward.convert import context_to_proto
from ringward.model.check import Context
from ringward.model.errors import InvalidRequest
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1.insight_pb2 import Decision
from ringward.tools.documents.documents import UnusableFile, refuse_secrets
from ringward.tools.documents.text_file import TextFile
from ringward.tools.replay.record_reader import RecordReader

_MAX_NAMED = 5  # tenants in a message
_NO_PERMISSION = "records of failed calls that name no permission, and are left out"
_IN_BULK = "records of BulkCheck or SubjectPermission, which are sent as single checks and so cost more"
_MASKED = "records that lack masked or oversized context, so that their rules may fail or decide otherwise"
_FAILED = "records of checks that failed, and may fail again"
_SAMPLED = (
    "records that are only a sample (decisions.sample_allowed), so that real traffic has other shares of allowed and "
    "repeated checks"
)


def read_checks(places: Sequence[str], *, tenant: str, context: Context) -> tuple[RecordedChecks, list[str]]:
    """Return the checks in the files, and a warning for each way in which they differ from what was recorded.

    Args:
        tenant: The tenant whose records are wanted.
        context: The context of questions that are not from a log.

    Raises:
        UnusableFile: A file cannot be read or has an invalid line, or there is no check.
    """
    reader = _QuestionReader(tenant, context)
    files = [TextFile(place) for place in places]
    checks = RecordedChecks(record for file in files for record in reader.read(file))
    warnings = list(reader.warnings())
    if not checks:
        raise UnusableFile("; ".join((f"there are no questions for tenant {tenant!r}", *warnings)))
    if rotated := _rotated_files([file.path for file in files if file.path]):
        warnings.append(f"rotated files are read only if you name them: {', '.join(rotated)}")
    return checks, warnings


class _QuestionReader:
    def __init__(self, tenant: str, context: Context) -> None:
        self._tenant = tenant
        self._context = context_to_proto(context) if context.digest else None
        self._counts: Counter[str] = Counter()  # by the text of their warning
        self._other_tenants: Counter[str] = Counter()
        self._cut: list[str] = []
        self._empty: list[str] = []

    def read(self, file: TextFile) -> Iterator[Decision]:
        head = file.head()
        refuse_secrets(head, place=file.place)
        if not head.strip():
            self._empty.append(file.place)
        # No question begins with a bracket.
        is_log = head.lstrip().startswith(("{", "["))
        with progress_bar(lambda: "reading", share=file.share_read) as update_progress:
            for record in self._records(file) if is_log else self._questions(file):
                update_progress()
                yield record

    def warnings(self) -> Iterator[str]:
        if others := self._other_tenants:
            names = ", ".join(name for name, _ in others.most_common(_MAX_NAMED))
            yield f"records of other tenants, such as {names}, which are left out (see --log-tenant): {others.total()}"
        yield from (f"{text}: {count}" for text, count in self._counts.items() if count)
        yield from (f"{place} ends within a record, which is left out" for place in self._cut)
        yield from (f"{place} has no questions" for place in self._empty)

    def _questions(self, file: TextFile) -> Iterator[Decision]:
        with file.opened() as text:
            lines = (line.rstrip("\r\n") for line in file.lines(text))
            try:
                for row in parse_lines(RelationTuple.parse, lines, place=file.place):
                    yield Decision(
                        entity=str(row.entity), permission=row.relation, subject=str(row.subject), context=self._context
                    )
            except InvalidRequest as error:
                raise UnusableFile(str(error)) from error

    def _records(self, file: TextFile) -> Iterator[Decision]:
        if self._context is not None:
            raise UnusableFile(
                f"{file.place} is a decision log, which has its own contexts; leave out --with and --data"
            )
        reader = RecordReader([file], tenant="", default_tenant=self._tenant)
        for number, logged in enumerate(reader, 1):
            record = logged.decision
            if record.tenant_id != self._tenant:
                self._other_tenants[record.tenant_id] += 1
                continue
            if not record.permission:
                self._counts[_NO_PERMISSION] += 1
                continue
            try:
                check_of(record)
            except InvalidRequest as error:
                raise UnusableFile(f"{file.place}: record {number}: {error}") from error
            self._counts[_IN_BULK] += logged.method in ("BulkCheck", "SubjectPermission")
            self._counts[_MASKED] += record.masked
            self._counts[_FAILED] += bool(record.error)
            self._counts[_SAMPLED] += 0 < record.sampling_rate < 1
            yield record
        if reader.damaged:
            place, reason = reader.damaged[0]
            raise UnusableFile(f"{place}: {reason}; remove the damaged lines, {reader.damaged_count} in all")
        self._cut += reader.cut


def _rotated_files(paths: Sequence[Path]) -> list[str]:
    """Return the files such as ``NAME.1`` and ``NAME.2.gz`` that lie beside the given ones, but are not among them."""
    given = {path.resolve() for path in paths}
    beside = {each for path in paths for each in path.parent.glob(f"{glob.escape(path.name)}.[0-9]*")}
    return sorted(str(each) for each in beside if each.resolve() not in given)
