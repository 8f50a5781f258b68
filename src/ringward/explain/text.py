"""Formats an explanation as text: the sentence, the tree of steps, and what would change the answer."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from itertools import chain
from typing import NamedTuple

from ringward.explain.explanation import (
    CONTEXT_DATA,
    MISSING,
    NOT_SET,
    Effect,
    Event,
    EventKind,
    Evidence,
    Explanation,
    Fact,
    FactChange,
    Proposal,
    RuleChange,
    Step,
)
from ringward.explain.rule_values import value_text
from ringward.model.attributes import Attribute
from ringward.model.check import Verdict
from ringward.model.history import UNKNOWN_AUTHOR, Author, means_text
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import EntityRef, SubjectRef

_WIDEST_COLUMN = 60
_MAX_NAMED = 3  # entities in a list of effects, and rules or restrictions of a proposal
_INDENT = " " * len("To allow: ")
_RECENT = timedelta(days=2)  # facts older than this at the explained moment get a date without a time


class _TreeLine(NamedTuple):
    """A line of the tree in three columns: the step, its fact or values, and a note on their origin."""

    what: str
    found: str = ""
    note: str = ""


def text_of(explanation: Explanation) -> str:
    """Format an explanation as lines of text.

    Control characters in ids are escaped, so that a terminal does not interpret them.
    """
    tree = explanation.tree
    at = explanation.at
    rows = [_TreeLine(_definition(tree, "  "), note=f"schema:{tree.line}" if tree.line else "")]
    # A relation or an attribute has no definition to head the tree, so its own outcome and fact do.
    if not tree.definition:
        rows = [_TreeLine(f"  {_symbol(tree, is_against=False)} {tree.name}", *_evidence(tree.evidence[:1], at))]
    rows += chain.from_iterable(_rows(tree, "  ", at, is_against=False))
    lines = [f"{explanation.verdict.name}  {explanation.sentence}", *_aligned(rows)]
    lines += (f" Unknown: {one}" for one in explanation.unknown_ids)
    shown = {one.fact for one in explanation.witness}  # the tree already shows when these end
    lines += (_event_line(event) for event in explanation.events if event.fact not in shown)
    lines += _forecast_lines(explanation)
    lines += _proposal_lines(explanation)
    if explanation.latest_schema_version:
        lines.append(f"The schema has changed since; checks now use version {explanation.latest_schema_version}")
    if explanation.lacks_erased_subjects:
        lines.append("Subjects that were erased since are missing from this answer")
    if at is not None:
        lines.append(
            f"As of {_minute(at)}:{at:%S} UTC, schema {explanation.schema_version};"
            f" the check took {explanation.cost.duration_s * 1000:.1f} ms"
        )
    return "\n".join(map(_printable, lines)) + "\n"


def effect_lines(proposal: Proposal, subject: SubjectRef) -> list[str]:
    """Return lines that say what a proposal's rules read now, and what else it grants or removes, and for whom."""
    values = [_printable(f"now {_values_text(one.call)}") for one in proposal.rules[:_MAX_NAMED]]
    if not proposal.changes:
        return values
    lines = [_lifts_text(proposal)] if proposal.lifts else []
    lines += (_scope(change) for change in proposal.changes if proposal.is_broad and not change.names(subject))
    groups: dict[str, list[Effect]] = {}
    for effect in proposal.effects:
        who = "others" if effect.on_others else subject
        verb = "gain" if effect.grants else "lose"
        groups.setdefault(f"{who} also {verb}s" if effect.is_certain else f"{who} may {verb}", []).append(effect)
    lines += (f"{start} {_effects_text(effects)}" for start, effects in groups.items())
    if not proposal.is_complete:
        lines.append("and possibly more: not everything that depends on it was examined")
    times = (
        _replaced_times(fact, period, is_named=len(proposal.changes) > 1) for fact, period in proposal.periods.items()
    )
    return [*values, *map(_printable, (*times, *(lines or ["grants and removes nothing else"])))]


def request_text(rules: Sequence[RuleChange]) -> str:
    """Describe the request that gives rules the results they need; empty without rules."""
    clauses = []
    for call, holds in rules[:_MAX_NAMED]:
        names = [name for name, _ in call.values if name.startswith(CONTEXT_DATA)] or [CONTEXT_DATA]
        verb = "makes" if len(names) == 1 else "make"
        clauses.append(f"whose {' and '.join(names)} {verb} {call.name} {str(holds).lower()} for {call.entity}")
    if len(rules) > _MAX_NAMED:
        clauses.append(f"that changes the results of {len(rules) - _MAX_NAMED} more rule calls")
    return _printable(f"a request {', and '.join(clauses)}") if clauses else ""


def _proposal_lines(explanation: Explanation) -> Iterator[str]:
    proposals = explanation.proposals
    if explanation.request_change:  # it says more than the obstacle
        proposals = [explanation.request_change, *proposals]
    elif explanation.obstacle:
        yield f"To allow: {explanation.obstacle}"
    for number, proposal in enumerate(proposals):
        label = "      or" if number else "To allow"
        if proposal.is_broad:
            label = " Broader"
        changes = ", ".join(_change_text(one, proposal) for one in proposal.changes)
        yield f"{label}: {', and '.join(filter(None, (changes, request_text(proposal.rules))))}"
        yield from (_INDENT + line for line in effect_lines(proposal, explanation.question.subject))


def _lifts_text(proposal: Proposal) -> str:
    # A new value, such as one more network, leaves the restriction in place.
    verb = "relaxes" if all(one.adds for one in proposal.changes) else "lifts"
    noun = "restriction" if len(proposal.lifts) == 1 else "restrictions"
    more = f" and {len(proposal.lifts) - _MAX_NAMED} more" if len(proposal.lifts) > _MAX_NAMED else ""
    return f"{verb} the {noun} {', '.join(proposal.lifts[:_MAX_NAMED])}{more} for others too"


def _values_text(step: Step) -> str:
    return ", ".join(
        f"{name} {'is' if text.startswith((MISSING, NOT_SET)) else '='} {text}" for name, text in step.values
    )


def _replaced_times(fact: Fact, period: Period, *, is_named: bool) -> str:
    stored = f"{fact if is_named else 'it'} is already stored"
    if period.ends_at is None:
        return f"{stored} with a start; this write makes it hold from now on, without an end"
    return f"{stored} with times; write it with its end, or it becomes permanent"


def _change_text(change: FactChange, proposal: Proposal) -> str:
    """Format a change as ``ringward data write`` takes it, with the relationship's stored end."""
    if before := proposal.replaced.get(change.fact):
        return f"set {change.fact} in place of {value_text(before.value.value)}"
    return f"{change} {Period(None, proposal.periods.get(change.fact, ALWAYS).ends_at)}".rstrip()


def _event_line(event: Event) -> str:
    until = f" until {_minute(event.until)} UTC" if event.until else ""
    by = _by(event.author)
    if by and event.kind not in (EventKind.REVOKED, EventKind.CANCELLED):
        by = f", as written{by}"
    label = "Deleted" if isinstance(event.fact, Attribute) else event.kind.value
    return f"{label:>8}: {event.fact} on {_minute(event.time)} UTC{until}{by}"


def _forecast_lines(explanation: Explanation) -> Iterator[str]:
    """Yield the line that says when the verdict changes and whether there are other paths, if there is one."""
    until, is_complete = explanation.forecast
    is_allowed = explanation.verdict is Verdict.ALLOWED
    parts = []
    if not is_complete:
        since = f", but not before {_minute(until)} UTC" if until else ""
        parts.append(f"{'its end is unknown' if is_allowed else 'it is unknown whether it begins later'}{since}")
    elif until is not None:
        parts.append(f"{'ends' if is_allowed else 'begins'} on {_minute(until)} UTC")
    # The witness shows a fact that ends, which would suggest that the access ends with it.
    elif is_allowed and any(one.until for one in explanation.witness):
        parts.append("has no end")
    if explanation.has_other_paths:
        parts.append("there are other paths")
    if parts:
        yield f"  Access: {'; '.join(parts)}"


def _scope(change: FactChange) -> str:
    fact = change.fact
    if isinstance(fact, Attribute):
        return f"changes {fact.name} of {EntityRef(*fact[:2])} for everybody"
    if fact.subject_relation:
        return f"applies to everybody in {fact.subject}"
    return f"detaches {fact.entity} from {fact.subject} for everybody"


def _effects_text(effects: Sequence[Effect]) -> str:
    """Format effects like ``edit, delete on doc:1; view on doc:2, doc:3, doc:4 and 7 more``."""
    names: dict[EntityRef, list[str]] = {}
    for effect in effects:
        names.setdefault(effect.entity, []).append(effect.name)
    entities: dict[tuple[str, str], list[str]] = {}
    for entity, found in names.items():
        entities.setdefault((entity.type, ", ".join(sorted(found))), []).append(str(entity))
    parts = []
    for (_, what), where in entities.items():
        more = f" and {len(where) - _MAX_NAMED} more" if len(where) > _MAX_NAMED else ""
        parts.append(f"{what} on {', '.join(where[:_MAX_NAMED])}{more}")
    return "; ".join(parts)


def _rows(step: Step, indent: str, at: datetime | None, *, is_against: bool) -> Iterator[Sequence[_TreeLine]]:
    """Yield the lines of the steps below a step, recursively.

    Args:
        is_against: Whether the step stands behind an odd number of ``not``, counted from the question.
    """
    for number, below in enumerate(step.steps, 1):
        is_last = number == len(step.steps) and not step.left_out
        against = is_against != below.is_excluded
        name = f"{indent}{'└─' if is_last else '├─'} {_symbol(below, is_against=against)} {_name(below)}"
        inner = f"{indent}{'   ' if is_last else '│  '}"
        values = _values_text(below)
        first, *others = below.evidence or (None,)
        # The first fact shares the step's line. A rule shows its values instead of facts, since they include its
        # attributes.
        yield [_TreeLine(name, *(_evidence([first], at) if first and not values else (values, "")))]
        yield [_TreeLine(inner, *_evidence([one], at)) for one in others if one and not values]
        if not isinstance(below.outcome, Verdict):
            yield [_TreeLine(f"{inner}{below.outcome}")]
        yield from _rows(below, inner, at, is_against=against)
    if step.left_out:
        yield [_TreeLine(f"{indent}└─ and {step.left_out} more")]


def _definition(step: Step, indent: str) -> str:
    return f"{indent}{step.name} = {step.definition}"


def _name(step: Step) -> str:
    return f"not {step.name}" if step.is_excluded and step.outcome is Verdict.DENIED else step.name


def _symbol(step: Step, *, is_against: bool) -> str:
    """Return the symbol for whether a step supports the permission; one that counts against it does if it is denied."""
    if not isinstance(step.outcome, Verdict):
        return "?"
    return "✓" if (step.outcome is Verdict.ALLOWED) != is_against else "✗"


def _evidence(evidence: Sequence[Evidence], at: datetime | None) -> tuple[str, str]:
    """Return the text and the note of the first piece of evidence; both are empty if there is none."""
    for one in evidence:
        if one.is_contextual:
            return str(one.fact), "from the request"
        if one.since is not None:
            is_recent = at is not None and at - one.since < _RECENT
            since = f"{_minute(one.since)} UTC" if is_recent else _day(one.since)
            until = f" until {_minute(one.until)} UTC" if one.until else ""
            note = f"since {'before ' if one.since_at_latest else ''}{since}{until}{_by(one.author)}"
            return str(one.fact), note + (f"; times changed{_by(one.rescheduled.author)}" if one.rescheduled else "")
        return str(one.fact), ""
    return "", ""


def _by(author: Author | None) -> str:
    """Return `` by CALLER through the bundle NAME: REASON``, without the parts that are unknown."""
    caller, _, reason, bundle = author or UNKNOWN_AUTHOR
    return (caller and f" by {caller}") + means_text(bundle) + (reason and f": {reason}")


def _day(moment: datetime) -> str:
    moment = moment.astimezone(UTC)
    return f"{moment.day} {moment:%b %Y}"


def _minute(moment: datetime) -> str:
    return f"{_day(moment)} {moment.astimezone(UTC):%H:%M}"


def _aligned(rows: Sequence[_TreeLine]) -> Iterator[str]:
    """Yield the lines with their columns aligned; a step longer than ``_WIDEST_COLUMN`` does not widen its column."""
    widest_step = max((len(row.what) for row in rows if row.found and len(row.what) <= _WIDEST_COLUMN), default=0)
    fact_start = widest_step + 3
    fact_ends = [max(len(row.what), widest_step) + 3 + len(row.found) for row in rows if row.note]
    note_start = min(max(fact_ends, default=0), 2 * _WIDEST_COLUMN) + 3
    for row in rows:
        left = f"{row.what:<{fact_start}}{row.found}" if row.found else row.what
        yield (f"{left:<{note_start}}{row.note}" if row.note else left).rstrip()


def _printable(line: str) -> str:
    if line.isprintable():
        return line
    return "".join(one if one.isprintable() else one.encode("unicode_escape").decode() for one in line)
