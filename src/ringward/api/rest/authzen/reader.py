"""Reads the JSON of AuthZEN requests into questions and contexts.

Properties and the request's context become context data, which only rules can read. They never become contextual
attributes or relationships, so no request can replace what is stored. Unknown members are ignored and logged, and null
counts as absent. Functions raise InvalidRequest, naming the member, for one that is missing or has the wrong type, and
for a misspelt ``context`` or ``properties``.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping
from functools import cache
from itertools import islice
from typing import Any, NamedTuple

from ringward.api.ignored_input import warn_ignored
from ringward.api.rest.authzen.exchange import DENIED, Unanswerable
from ringward.api.rest.json_form import load_json
from ringward.model.check import NO_CONTEXT, CheckRequest, Context, Question
from ringward.model.errors import InvalidRequest
from ringward.model.identifiers import id_fault, name_fault
from ringward.model.tuples import EntityRef, SubjectRef

JsonObject = Mapping[str, Any]

DEPTH = 100_000
"""AuthZEN has no depth. The engine's limit of work bounds a check, as it does in lookups."""

MAX_NESTING = 24
"""The deepest nesting of a property. Nodes exchange contexts in protobuf, which allows 100 levels; each takes three."""

PARTS = ("subject", "action", "resource")

EVALUATION_MEMBERS = frozenset((*PARTS, "context"))

_ENTITY_MEMBERS = frozenset(("type", "id", "properties"))
_PART_MEMBERS = {"subject": _ENTITY_MEMBERS, "action": frozenset(("name", "properties")), "resource": _ENTITY_MEMBERS}
_MAX_LOGGED = 10  # members of one object
_ABBREVIATIONS = {"context": "ctx", "properties": "property|prop"}
_KINDS = {dict: "an object", list: "an array", str: "a string", int: "an integer"}


class Fields(NamedTuple):
    """The strings of a request; None for those that its endpoint ignores."""

    subject_type: str
    subject_id: str | None
    action_name: str | None
    resource_type: str
    resource_id: str | None

    def require_valid(self, answer: JsonObject) -> None:
        """Raise Unanswerable, with this negative answer, for a name or id that nothing stored can have."""
        for field, text, fault_of in zip(self._fields, self, _FAULTS, strict=True):
            if text is None:
                continue
            if fault := fault_of(text):
                raise Unanswerable(InvalidRequest(f"{field.replace('_', '.')}: {fault}"), answer)

    @property
    def subject(self) -> SubjectRef:
        """The subject, with an empty id if that is searched for."""
        return SubjectRef(self.subject_type, self.subject_id or "")

    @property
    def resource(self) -> EntityRef:
        """The resource, with an empty id if that is searched for."""
        return EntityRef(self.resource_type, self.resource_id or "")


_FAULTS = (name_fault, id_fault, name_fault, name_fault, id_fault)  # the validator of each of the Fields, in order


def object_of(body: bytes) -> JsonObject:
    """Parse a body, which must be a JSON object."""
    if not body:
        raise InvalidRequest("the body is empty; expected a JSON object")
    return expect(load_json(body), dict, "the body")


def expect[T](value: object, kind: type[T], place: str) -> T:
    """Check the type of a required member's value, and return it.

    Args:
        kind: One of dict, list, str and int.
        place: The member's path, for errors.
    """
    if type(value) is kind:
        return value
    if value is None:
        raise InvalidRequest(f"{place} is missing; expected {_KINDS[kind]}")
    found = _KINDS[type(value)] if isinstance(value, dict | list) else json.dumps(value)[:100]
    raise InvalidRequest(f"{place} must be {_KINDS[kind]}, got {found}")


def optional[T](value: object, kind: type[T], place: str) -> T:
    """Return the value of an optional member like ``expect``; empty or 0 if it is absent."""
    return kind() if value is None else expect(value, kind, place)


def fields_of(request: JsonObject, searched: str = "") -> Fields:
    """Return the strings of a request.

    Args:
        searched: The one of ``PARTS`` whose id or name is ignored.
    """
    subject = expect(request.get("subject"), dict, "subject")
    action = None if searched == "action" else expect(request.get("action"), dict, "action")
    resource = expect(request.get("resource"), dict, "resource")
    return Fields(
        expect(subject.get("type"), str, "subject.type"),
        None if searched == "subject" else expect(subject.get("id"), str, "subject.id"),
        None if action is None else expect(action.get("name"), str, "action.name"),
        expect(resource.get("type"), str, "resource.type"),
        None if searched == "resource" else expect(resource.get("id"), str, "resource.id"),
    )


def check_spelling(request: JsonObject, known: frozenset[str] = EVALUATION_MEMBERS) -> None:
    """Raise InvalidRequest for a misspelt ``context`` or ``properties``, which rules would take as absent.

    Other unknown members are logged.

    Args:
        known: The members that the endpoint reads at the top level.
    """
    if not known.issuperset(request):
        _refuse_misspelt(request, "context", "the request")
        warn_of_unknown(request, known)
    for part, members in _PART_MEMBERS.items():
        holder = request.get(part)
        if type(holder) is dict and not members.issuperset(holder):
            _refuse_misspelt(holder, "properties", part)
            warn_of_unknown(holder, members, f"{part}.")


def check_item_spelling(item: JsonObject) -> None:
    """Do as ``check_spelling``, and also refuse a misspelt part: the item would be decided for the batch's default."""
    if not EVALUATION_MEMBERS.issuperset(item):
        for part in PARTS:
            _refuse_misspelt(item, part, "the item")
    check_spelling(item)


def warn_of_unknown(members: JsonObject, known: Collection[str], prefix: str = "") -> None:
    """Log the members of an object that have a value and are not read.

    Args:
        prefix: The object's path, followed by a dot.
    """
    for name in islice((name for name in members if name not in known and members[name]), _MAX_LOGGED):
        hint = "this endpoint does not read it; rules see only context and properties"
        warn_ignored("AuthZEN", "the member", hint, name=prefix + name, known=known)


def context_of(request: JsonObject, known: frozenset[str] = EVALUATION_MEMBERS) -> Context:
    """Return the context data of a request.

    The members of ``context`` keep their names. Properties become ``subject_NAME`` and so on, and win in a conflict.
    """
    check_spelling(request, known)
    data = {}
    if (given := request.get("context")) is not None:
        data = _plain(expect(given, dict, "context"), "context")
    for part in PARTS:
        holder = request.get(part)
        given = holder.get("properties") if isinstance(holder, dict) else None
        if given is not None:
            place = f"{part}.properties"
            data.update({f"{part}_{name}": value for name, value in _plain(expect(given, dict, place), place).items()})
    return Context(data=data) if data else NO_CONTEXT


def question_of(fields: Fields) -> Question:
    """Return the question of an evaluation.

    Raises Unanswerable for an invalid name or id.
    """
    fields.require_valid(DENIED)
    return Question(fields.resource, fields.action_name or "", fields.subject)


def check_of(request: JsonObject, tenant: str, known: frozenset[str] = EVALUATION_MEMBERS) -> CheckRequest:
    """Return the check for an evaluation, at the head and the latest schema.

    Also raises Unanswerable.
    """
    fields = fields_of(request)
    context = context_of(request, known)
    return CheckRequest(tenant, (question_of(fields),), DEPTH, context=context)


def _refuse_misspelt(members: JsonObject, meant: str, place: str) -> None:
    if members.get(meant):
        return
    for name, value in members.items():
        if value and type(value) is dict and _misspellings_of(meant).fullmatch(name):
            raise InvalidRequest(f"{place} has no field {name!r}; did you mean {meant!r}?")


@cache
def _misspellings_of(name: str) -> re.Pattern[str]:
    """Return a pattern for a name with one letter added, dropped, replaced or transposed, or abbreviated.

    The rule of ``field_policy.py`` does not fit here: AuthZEN requires that other unknown objects are ignored.
    """
    word = name.removesuffix("s")
    cuts = [(word[:at], word[at:]) for at in range(len(word) + 1)]
    typos = "|".join(f"{head}(?:.?{tail[1:]}|.{tail}|{tail[1::-1]}{tail[2:]})" for head, tail in cuts)
    # "content" is one typo away from "context", but is a word of its own.
    return re.compile(
        f"(?!contents?$)(?:context(?:ual)?[-_]?)?(?:{typos}|{_ABBREVIATIONS.get(name, name)})s?", re.IGNORECASE
    )


def _plain(value: Any, place: str, depth: int = 0) -> Any:
    """Convert a JSON value to context data, in which numbers are floats and texts are valid Unicode."""
    if isinstance(value, str):
        try:
            value.encode()
        except UnicodeEncodeError as error:
            raise InvalidRequest(f"{place} has a string with an unpaired surrogate: {value[:100]!a}") from error
    elif type(value) is int:
        try:
            return float(value)
        except OverflowError as error:
            raise InvalidRequest(f"{place} has a number out of range: {str(value)[:50]}…") from error
    elif isinstance(value, dict | list):
        if depth > MAX_NESTING:
            raise InvalidRequest(f"{place} has a value that nests deeper than {MAX_NESTING} levels")
        if isinstance(value, list):
            return [_plain(item, place, depth + 1) for item in value]
        return {_plain(name, place): _plain(item, place, depth + 1) for name, item in value.items()}
    return value
