"""Formats the outcome of a replay: the lines for a terminal, and the notes that every report has."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED
from ringward.text.escapes import one_line
from ringward.tools.replay.comparison import AccessChange
from ringward.tools.replay.summary import AskedQuestion, FlipGroup, GroupKey, ListedFlip, ReplaySummary, answer_text

_CHANGES = {  # singular and plural
    AccessChange.LOST: ("loses access", "lose access"),
    AccessChange.GAINED: ("gains access", "gain access"),
    AccessChange.FAILS: ("can't be answered any more", "can't be answered any more"),
}
_STYLES = {AccessChange.LOST: "red", AccessChange.GAINED: "yellow", AccessChange.FAILS: "red"}
_MAX_SHOWN = 10  # questions of each group, on a terminal
_MAX_FACTS = 3
_WIDEST = 40  # characters to which a column is padded at most


class StyledLine(NamedTuple):
    """A line, and rich's style for it."""

    text: str
    style: str = ""


def text_lines(summary: ReplaySummary) -> Iterator[StyledLine]:
    """Yield the lines of the report, with the result last.

    Text from users may still have control characters in them, but no line breaks.
    """
    for key, group in summary.in_order():
        yield StyledLine(f"{key.entity_type} {key.permission}: {group_text(key, group)}", f"bold {_STYLES[key.change]}")
        yield from (StyledLine(f"  {one_line(row)}") for row in _rows(summary, group))
        if len(group.listed) > _MAX_SHOWN:
            rest = f"{'' if group.is_whole else 'more than '}{len(group.listed) - _MAX_SHOWN}"
            yield StyledLine(f"  … {rest} more questions; --report flips.html lists them")
        yield StyledLine("")
    yield from result_lines(summary)


def result_lines(summary: ReplaySummary) -> Iterator[StyledLine]:
    """Yield the end of the report: the notes and the result."""
    for note in notes_of(summary):
        yield StyledLine(one_line(note))
    yield StyledLine(result_text(summary), "bold green" if summary.is_unchanged else "bold red")


def _rows(summary: ReplaySummary, group: FlipGroup) -> Iterator[str]:
    """Yield a row for each of the first questions of a group, aligned if they are short."""
    shown = list(group.listed.items())[:_MAX_SHOWN]
    texts = [question_texts(question, has_tenant=len(summary.tenants) > 1) for question, _ in shown]
    widths = [min(max(map(len, column)), _WIDEST) for column in zip(*texts, strict=True)]
    for (subject, entity), (_, listed) in zip(texts, shown, strict=True):
        yield f"{subject:<{widths[0]}}  {entity:<{widths[1]}}  {reason_text(listed)}".rstrip()


def result_text(summary: ReplaySummary) -> str:
    """Return the line that says how many checks change, and how."""
    checks = f"{_counted(summary.counts.checks, 'check')} asked again"
    if summary.is_unchanged:
        return f"{checks}: nobody gains or loses access"
    found = [
        f"{count} {change_text(change, count)}" for change in AccessChange if (count := summary.checks_that(change))
    ]
    if summary.counts.unjudged:
        found.append(f"{summary.counts.unjudged} could not be judged")
    if unread := summary.damaged_count + len(summary.cut):
        found.append(f"{_counted(unread, 'line')} could not be read")
    return f"{checks}: {', '.join(found)}{'' if summary.groups else '; access may change'}"


def change_text(change: AccessChange, count: int) -> str:
    """Return the verb phrase for a change, in the singular or plural."""
    return _CHANGES[change][count != 1]


def notes_of(summary: ReplaySummary) -> Iterator[str]:
    """Yield the notes that qualify the result: which data was used, and what is missing."""
    counts = summary.counts
    at_moment = counts.checks - counts.at_present
    if at_moment:
        yield f"{_counted(at_moment, 'check')} asked over the data of the recorded moment."
    then = f"what {summary.original} says" if summary.original else "what the schema of then says"
    if counts.at_present:
        yield (
            f"{_counted(counts.at_present, 'check')} asked over the data of now, as the recorded moment can't be read; "
            f"compared with {then} now."
        )
    if counts.by_record:
        yield (
            f"{counts.by_record} of them compared with the recorded answer alone: "
            "what changes may be due to data that were written since."
        )
    if counts.masked:
        yield f"{_counted(counts.masked, 'check')} asked without masked parts of the context."
    if counts.unjudged:
        yield f"{_counted(counts.unjudged, 'check')} not judged, such as:"
        for check in summary.unjudged:
            tenant = f"{check.tenant}: " if len(summary.tenants) > 1 else ""
            yield f"  {tenant}{check.question}: {check.reason}"
    yield from _sampling_notes(summary)
    yield from (f"{place} ends within a record, which was left out." for place in summary.cut)
    if summary.damaged_count:
        yield f"{_counted(summary.damaged_count, 'line')} left out as damaged:"
        yield from (f"  {line.place}: {line.reason}" for line in summary.damaged)
        if summary.damaged_count > len(summary.damaged):
            yield f"  … {summary.damaged_count - len(summary.damaged)} more"


def group_text(key: GroupKey, group: FlipGroup) -> str:
    """Say how many checks of a group change, and how."""
    text = f"{_counted(group.checks, 'check')} {change_text(key.change, group.checks)}"
    return f"{text} (about {group.estimated:.0f}, as the log is a sample)" if group.is_sampled else text


def question_texts(question: AskedQuestion, *, has_tenant: bool) -> tuple[str, str]:
    """Return the subject and the entity of a question, such as ``user:ann`` and ``document:plan``."""
    arguments = f"({', '.join(question.arguments)})" if question.arguments else ""
    tenant = f"{question.tenant}: " if has_tenant else ""
    return f"{tenant}{question.subject}", f"{question.entity}{arguments}"


def reason_text(listed: ListedFlip) -> str:
    """Say why an answer changes: what holds now, and what used to allow it."""
    facts = facts_until_now(listed)
    until_now = f"until now: {facts}" if facts else ""
    return "; ".join(filter(None, (listed.flip.reason, until_now)))


def facts_until_now(listed: ListedFlip) -> str:
    """Return the recorded facts that allowed a check, or an empty text if it was not allowed."""
    flip = listed.flip
    decision = flip.check.decision
    # The evidence belongs to the recorded answer, which may differ from the baseline that was compared.
    if flip.before != CHECK_RESULT_ALLOWED or decision.can != CHECK_RESULT_ALLOWED:
        return ""
    more = [f"{len(decision.evidence) - _MAX_FACTS} more"] if len(decision.evidence) > _MAX_FACTS else []
    return ", ".join([*decision.evidence[:_MAX_FACTS], *more])


def _sampling_notes(summary: ReplaySummary) -> Iterator[str]:
    for result in (CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED):
        sampled = summary.sampled.get(result)
        if sampled and sampled.estimated - sampled.checks >= 1:
            yield (
                f"The log has {sampled.checks} of about {sampled.estimated:.0f} {answer_text(result)} checks: "
                f"others may {'lose' if result == CHECK_RESULT_ALLOWED else 'gain'} access, too."
            )


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"
