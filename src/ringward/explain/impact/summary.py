"""Describes the impact of a draft or a change of data on one permission in words, for commands and clients."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from itertools import groupby

from ringward.explain.sentences import plural
from ringward.proto.ringward.v1 import insight_pb2 as pb

ONLY_WIDENS = frozenset({pb.ACCESS_CHANGE_KIND_GAIN, pb.ACCESS_CHANGE_KIND_POSSIBLE_GAIN})
ONLY_NARROWS = frozenset({pb.ACCESS_CHANGE_KIND_LOSS, pb.ACCESS_CHANGE_KIND_POSSIBLE_LOSS})

_MAX_LATER_TIMES = 3  # that get a line, for each kind of change
_WORDS = {  # the verdict, and the verb for several subjects and for one
    pb.ACCESS_CHANGE_KIND_GAIN: ("widens", "gain", "gains"),
    pb.ACCESS_CHANGE_KIND_LOSS: ("narrows", "lose", "loses"),
    pb.ACCESS_CHANGE_KIND_POSSIBLE_GAIN: ("unknown", "may gain", "may gain"),
    pb.ACCESS_CHANGE_KIND_POSSIBLE_LOSS: ("unknown", "may lose", "may lose"),
    pb.ACCESS_CHANGE_KIND_UNDECIDED: ("unknown", "may gain or lose", "may gain or lose"),
}


def summary_of(impact: pb.PermissionImpact, *, is_new: bool = False, is_removed: bool = False) -> list[str]:
    """Return lines such as ``widens: 3 users gain it on 2 documents, such as eve on document:plan``."""
    lines = []
    later: dict[pb.AccessChangeKind, list[str]] = defaultdict(list)
    for (kind, seconds), of_kind in groupby(impact.changes, lambda change: (change.kind, change.as_of.seconds)):
        changes = list(of_kind)
        later[kind] += [changes[0].as_of.ToJsonString()] if seconds else []
        if len(later[kind]) <= _MAX_LATER_TIMES:
            lines += _sentences(impact, changes)
    for kind, times in later.items():
        if rest := times[_MAX_LATER_TIMES:]:
            lines.append(f"{_WORDS[kind][0]}: also at {_counted(len(rest), 'later time')}, up to {rest[-1]}")
    if impact.incomplete:
        lines.append(f"unknown: not all {plural(impact.entity_type)} were compared, because {impact.incomplete}")
    if not lines:
        lines.append("unchanged for the stored data" if impact.affected else "unchanged")
    if is_new:
        lines[0] += " (it is new)"
    elif is_removed:
        lines[0] += " (it is removed, so its checks fail)"
    return lines


def example_text(entity_type: str, change: pb.AccessChange, example: pb.ChangedCheck) -> str:
    """Format a changed check like ``user:eve on document:plan``."""
    kind, hash_sign, relation = change.subject_type.partition("#")
    subject = f"{kind}:{example.subject_id}{hash_sign}{relation}" if example.subject_id else f"any {_noun(change)}"
    return f"{subject} on " + (f"{entity_type}:{example.entity_id}" if example.entity_id else f"any {entity_type}")


def _sentences(impact: pb.PermissionImpact, changes: Sequence[pb.AccessChange]) -> list[str]:
    """Describe the changes of one kind and time. Usersets get a line only if no named plain type does."""
    plain = [change for change in changes if "#" not in change.subject_type]
    if not any(change.subject_type for change in plain):
        return [_sentence(impact, change, _noun(change)) for change in changes]
    return [_sentence(impact, change, change.subject_type or "subject of another type") for change in plain]


def _sentence(impact: pb.PermissionImpact, change: pb.AccessChange, noun: str) -> str:
    verdict, of_several, of_one = _WORDS[change.kind]
    kind = impact.entity_type
    example = change.examples[0]
    at_least = "at least " if impact.incomplete else ""
    if change.everyone:
        who = f"every {noun}{f' but {change.subjects}' if change.subjects else ''} {of_one}"
    else:
        who = f"{at_least}{_counted(change.subjects, noun)} {of_one if change.subjects == 1 else of_several}"
    places = [at_least + _counted(change.entities, kind)] if change.entities else []
    places += [f"every {kind} without stored data"] if change.unstored_entities else []
    entity = f"{kind}:{example.entity_id}" if example.entity_id else ""
    named = " on ".join(filter(None, (example.subject_id, entity)))
    such_as = f", such as {named}" if named else ""
    when = f" as of {change.as_of.ToJsonString()}" if change.HasField("as_of") else ""
    text = f"{verdict}: {who} it on {' and '.join(places)}{when}{such_as}"
    return f"{text}; these checks need context data, or fail" if verdict == "unknown" else text


def _noun(change: pb.AccessChange) -> str:
    return f"{change.subject_type} userset" if "#" in change.subject_type else change.subject_type or "subject"


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun if count == 1 else plural(noun)}"
