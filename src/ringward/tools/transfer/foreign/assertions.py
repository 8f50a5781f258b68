"""Reads the assertions of SpiceDB's and OpenFGA's store files as scenarios of a validation file.

A list of subjects that has a wildcard becomes checks: the wildcard and the listed subjects are allowed, and the
excepted ones denied. Both systems may leave out of such a list the subjects that the wildcard covers.

Two more cases in SpiceDB's lists become checks. One is a userset: SpiceDB lists only the usersets that tuples name,
while a lookup here also lists implied ones. The other is a list with a subject marked ``[...]``, which says that a
caveat applies but not what its result is.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import product

from ringward.model.check import NO_CONTEXT, Context
from ringward.model.errors import InvalidRequest
from ringward.model.tuples import WILDCARD, EntityRef, RelationTuple, SubjectRef
from ringward.schema.rules.rule_functions import parse_values
from ringward.text.field_reader import Field, FieldReader
from ringward.text.located_yaml import YamlMap
from ringward.tools.transfer.foreign.names import RowNames
from ringward.tools.transfer.foreign.store_file import context_value
from ringward.tools.validation.file import (
    Case,
    CheckCase,
    EntityFilterCase,
    Scenario,
    SubjectFilterCase,
    SubjectReference,
    Undecided,
)
from ringward.tools.validation.reader import DEFAULT_DEPTH

_TUPLE_KEYS = ("tuples", "tuple_file", "tuple_files")
_VERDICTS: Mapping[str, bool | Undecided] = {
    "assertTrue": True,
    "assertFalse": False,
    "assertCaveated": Undecided.NEEDS_CONTEXT,
}
_CAVEATED = "[...]"
_EXPECTED_SUBJECT = re.compile(
    r"\[(?P<subject>[^\s\[\]]+(?:\[\.\.\.\])?)(?:\s*-\s*\{(?P<excepted>[^{}]*)\})?\](?P<paths>\s+is\s.*)?", re.DOTALL
)


class _Assertions:
    """Builds cases with mapped names, and records what is invalid among the problems of ``fields``."""

    def __init__(self, fields: FieldReader, names: RowNames) -> None:
        self._fields = fields
        self._names = names
        self._context = NO_CONTEXT

    def _entity(self, text: str) -> EntityRef:
        entity = EntityRef.parse(text)
        return EntityRef(self._names.type(entity.type), entity.id)

    def _subject(self, text: str) -> SubjectRef:
        subject = SubjectRef.parse(text)
        type_ = self._names.type(subject.type)
        return SubjectRef(type_, subject.id, self._names.member(type_, subject.relation))

    def _check(
        self, entity: EntityRef, name: str, subject: SubjectRef, *, is_allowed: bool | Undecided, line: int
    ) -> CheckCase:
        name = self._names.member(entity.type, name)
        return CheckCase(entity, subject, {name: is_allowed}, DEFAULT_DEPTH, self._context, {name: line})

    def _subject_list(
        self, entity: EntityRef, name: str, kind: SubjectReference, expected: Mapping[SubjectRef, bool], *, line: int
    ) -> Iterator[Case]:
        """Yield the cases for the subjects of one kind.

        Args:
            expected: True for each listed subject, and False for each exception.
        """
        of_kind = {each: is_allowed for each, is_allowed in expected.items() if (each.type, each.relation) == kind}
        if any(each.id == WILDCARD for each in of_kind):
            for subject, is_allowed in of_kind.items():
                yield self._check(entity, name, subject, is_allowed=is_allowed, line=line)
            return
        name = self._names.member(entity.type, name)
        ids = frozenset(each.id for each, is_allowed in of_kind.items() if is_allowed)
        yield SubjectFilterCase(entity, kind, {name: ids}, DEFAULT_DEPTH, self._context, {name: line})


class SpiceDbAssertions(_Assertions):
    """Reads ``assertions``, and from ``validation`` the subjects but not the paths that lead to them."""

    _has_paths = False

    def scenarios(self, sections: Mapping[str, Field], *, subject_types: Sequence[str]) -> list[Scenario]:
        """Return the scenarios of a file.

        Args:
            subject_types: The types that are expected to have no subjects if a list names none of them.
        """
        found = []
        if "assertions" in sections:
            found.append(Scenario("assertions", "", tuple(self._checks(sections["assertions"]))))
        if "validation" in sections:
            found.append(Scenario("validation", "", tuple(self._lists(sections["validation"], subject_types))))
            if self._has_paths:
                place = self._fields.place_of(sections["validation"])
                self._fields.warnings.append(f"{place}: the subjects are checked, but not their paths after 'is'")
        return found

    def _checks(self, field: Field) -> Iterator[Case]:
        for key, listed in self._fields.section(field, _VERDICTS).items():
            for item in self._fields.items(listed):
                if question := self._fields.parsed(item, self._question):
                    case = self._check(*question[:3], is_allowed=_VERDICTS[key], line=item.node.line)
                    yield replace(case, context=question[3])

    def _question(self, text: str) -> tuple[EntityRef, str, SubjectRef, Context]:
        relationship, _, data = text.partition(" with ")
        row = RelationTuple.parse(relationship)
        try:
            context = Context(data=parse_values(data or "{}"))
        except ValueError:
            raise InvalidRequest(f"expected a JSON object after 'with', got {data!r}") from None
        return self._entity(str(row.entity)), row.relation, self._subject(str(row.subject)), context

    def _lists(self, field: Field, subject_types: Sequence[str]) -> Iterator[Case]:
        for key, listed in self._fields.entries(field).items():
            owner, _, name = key.partition("#")
            if not (name and ":" in owner.strip(":")):
                self._fields.complain(listed, f"expected type:id#permission, got {key!r}")
                continue
            expected: dict[SubjectRef, bool] = {}
            for item in self._fields.items(listed):
                expected |= self._fields.parsed(item, self._expected) or {}
            entity = self._entity(owner)
            line = listed.node.line
            # The verdict for a caveated subject is unknown, so the list cannot be compared as a whole.
            if any(_CAVEATED in self._fields.text(item) for item in self._fields.items(listed)):
                place = self._fields.place_of(listed)
                self._fields.warnings.append(f"{place}: only the listed subjects without {_CAVEATED} are checked")
                yield from (self._check(entity, name, each, is_allowed=expected[each], line=line) for each in expected)
                continue
            # A lookup here would also list implied usersets, so check the listed ones singly.
            for userset in (each for each in expected if each.relation):
                yield self._check(entity, name, userset, is_allowed=expected[userset], line=line)
            kinds = [SubjectReference(each.type) for each in expected if not each.relation]
            for kind in dict.fromkeys([*kinds, *map(SubjectReference, subject_types)]):
                yield from self._subject_list(entity, name, kind, expected, line=line)

    def _expected(self, text: str) -> dict[SubjectRef, bool]:
        found = _EXPECTED_SUBJECT.fullmatch(text.strip())
        if found is None:
            raise InvalidRequest(f"expected [type:id] is <type:id#relation>, got {text!r}")
        self._has_paths |= bool(found["paths"])
        excepted = found["excepted"].split(",") if found["excepted"] else ()
        verdicts = {found["subject"]: True} | dict.fromkeys(excepted, False)
        return {self._subject(each): verdict for each, verdict in verdicts.items() if _CAVEATED not in each}


class OpenFgaAssertions(_Assertions):
    """Reads ``tests``, where the tuples of a test become the context of its cases."""

    def scenarios(self, tests: Field | None, *, tuples_of: Callable[[YamlMap], Context]) -> list[Scenario]:
        """Return a scenario for each test.

        Args:
            tuples_of: Reads a map that has only the keys for tuples, and returns them as a context.
        """
        kinds = {"check": self._checks, "list_objects": self._object_lists, "list_users": self._user_lists}
        found = []
        for test in self._fields.items(tests):
            sections = self._fields.section(test, ("name", "description", *_TUPLE_KEYS, *kinds))
            own = {key: sections[key].node for key in _TUPLE_KEYS if key in sections}
            lines = {key: node.line for key, node in own.items()}
            self._context = tuples_of(YamlMap(own, lines, test.node.line)) if own else NO_CONTEXT
            items = [(read, item) for key, read in kinds.items() for item in self._fields.items(sections.get(key))]
            name = self._fields.text(sections["name"]) if "name" in sections else test.path
            found.append(Scenario(name, "", tuple(case for read, item in items for case in read(item))))
        return found

    def _checks(self, field: Field) -> Iterator[Case]:
        sections = self._begin_case(field, "user", "users", "object", "objects")
        subjects = [self._fields.parsed(each, self._subject) for each in self._one_or_many(field, sections, "user")]
        entities = [self._fields.parsed(each, self._entity) for each in self._one_or_many(field, sections, "object")]
        for name, entry in self._assertions(field, sections).items():
            is_allowed = bool(self._fields.boolean(entry))
            for subject, entity in product(filter(None, subjects), filter(None, entities)):
                yield self._check(entity, name, subject, is_allowed=is_allowed, line=entry.node.line)

    def _object_lists(self, field: Field) -> Iterator[Case]:
        sections = self._begin_case(field, "user", "type")
        subject = self._fields.required(field, sections.get("user"), "user", self._subject)
        type_ = self._fields.required(field, sections.get("type"), "type", self._names.type)
        if not (subject and type_):
            return
        for given, entry in self._assertions(field, sections).items():
            listed = [self._fields.parsed(item, self._entity) for item in self._fields.items(entry)]
            ids = frozenset(each.id if each.type == type_ else str(each) for each in listed if each)
            name = self._names.member(type_, given)
            yield EntityFilterCase(type_, subject, {name: ids}, DEFAULT_DEPTH, self._context, {name: entry.node.line})

    def _user_lists(self, field: Field) -> Iterator[Case]:
        sections = self._begin_case(field, "object", "user_filter")
        entity = self._fields.required(field, sections.get("object"), "object", self._entity)
        kinds = [self._kind(item) for item in self._fields.items(sections.get("user_filter"))]
        if not kinds:
            self._fields.complain(field, "user_filter is missing")
        for name, entry in self._assertions(field, sections).items():
            expected = {}
            for key, listed in self._fields.section(entry, ("users", "excluded_users")).items():
                for item in self._fields.items(listed):
                    if subject := self._fields.parsed(item, self._subject):
                        expected[subject] = key == "users"
                        if (subject.type, subject.relation) not in kinds:
                            self._fields.complain(item, f"{subject} does not match the user_filter")
            if entity:
                for kind in kinds:
                    yield from self._subject_list(entity, name, kind, expected, line=entry.node.line)

    def _begin_case(self, field: Field, *keys: str) -> Mapping[str, Field]:
        """Return the sections of a case, and put its data into the context."""
        sections = self._fields.section(field, (*keys, "context", "assertions"))
        data = context_value(sections["context"].node) if "context" in sections else {}
        if isinstance(data, dict):
            self._context = replace(self._context, data=data)
        else:
            self._fields.complain(sections["context"], "expected keys with values")
        return sections

    def _kind(self, field: Field) -> SubjectReference:
        sections = self._fields.section(field, ("type", "relation"))
        type_ = self._fields.required(field, sections.get("type"), "type", self._names.type) or ""
        relation = self._fields.text(sections["relation"]) if "relation" in sections else ""
        return SubjectReference(type_, self._names.member(type_, relation))

    def _one_or_many(self, field: Field, sections: Mapping[str, Field], key: str) -> list[Field]:
        found = ([sections[key]] if key in sections else []) + self._fields.items(sections.get(f"{key}s"))
        if not found:
            self._fields.complain(field, f"{key} is missing")
        return found

    def _assertions(self, field: Field, sections: Mapping[str, Field]) -> Mapping[str, Field]:
        entries = self._fields.entries(sections["assertions"]) if "assertions" in sections else {}
        if not entries:
            self._fields.complain(field, "assertions are missing, so nothing would be checked")
        return entries
