"""Random schemas, data and questions, small enough that a counter-example can be read.

Two types, group and doc, have the same member names, so that any arrow between them compiles. Users have a few
of their own, for arrows to the subject.
Strategies are cached: Hypothesis takes several times as long to make one as to draw from it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache

from hypothesis import strategies as st

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.check import Context, Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiled import CompiledSchema, RelationTarget

RELATIONS = ("owner", "member", "parent")
PERMISSIONS = ("view", "edit", "admin")
TYPES = ("group", "doc")
IDS = ("a", "b")
SUBJECT_IDS = (*IDS, *IDS, "*")

ATTRIBUTES = tuple(
    Attribute(kind, entity_id, name, AttributeValue(value_kind, value))
    for kind in TYPES
    for entity_id in IDS
    for name, value_kind, values in (
        ("flag", AttributeKind.BOOLEAN, (False, True)),
        ("level", AttributeKind.INTEGER, (0, 1, 2)),
    )
    for value in values
)

USER = """entity user {
  relation parent @group
  attribute flag boolean
  attribute level integer
  permission view = parent.view or high(level)
  permission edit = within(flag, level) not @user.flag
}"""

RULES = """
rule high(level integer) {
  level > 1
}
rule within(level integer, flag boolean) {
  flag || double(level) < context.data.limit
}
"""


@dataclass(frozen=True)
class Case:
    """One generated situation; ``str`` shows it as a person would write it."""

    schema: str
    tuples: tuple[RelationTuple, ...]
    attributes: tuple[Attribute, ...]
    context: Context
    questions: tuple[Question, ...]

    def __repr__(self) -> str:
        lines = [
            "Case",
            self.schema.strip(),
            *(f"tuple      {row}" for row in self.tuples),
            *(f"attribute  {attribute}" for attribute in self.attributes),
            *(f"contextual {item}" for item in (*self.context.tuples, *self.context.attributes)),
            f"data       {dict(self.context.data)}",
            *(f"ask        {question.entity}#{question.permission}@{question.subject}" for question in self.questions),
        ]
        return "\n".join(lines)


Targets = Mapping[tuple[str, str], tuple[RelationTarget, ...]]

_USER, _EVERY_USER, _EVERY_DOC = RelationTarget("user"), RelationTarget("user:*"), RelationTarget("doc:*")
_USERSETS = [RelationTarget(kind, name) for kind in TYPES for name in (*RELATIONS[:2], "view")]
_user_targets = st.builds(
    list.__add__,
    st.sampled_from([[_USER], [_USER], [_USER, _EVERY_USER], [_EVERY_USER], [_USER, _EVERY_DOC]]),
    st.lists(st.sampled_from(_USERSETS), max_size=3, unique=True),
)
_parent_targets = st.lists(
    st.sampled_from([*(RelationTarget(kind) for kind in TYPES), RelationTarget("group", "member")]),
    min_size=1,
    max_size=2,
    unique=True,
)


@cache
def _leaves() -> st.SearchStrategy[str]:
    members = st.sampled_from([*RELATIONS[:2], *PERMISSIONS, "flag"])
    arrows = st.sampled_from([f"parent.{name}" for name in (*RELATIONS[:2], *PERMISSIONS)])
    calls = st.sampled_from(["high(level)", "within(flag, level)"])
    subjects = st.sampled_from(["@user.flag", "@user.view", "@user.edit", "@doc.view", "@group.member"])
    return st.one_of(members, members, members, arrows, arrows, calls, subjects)


@cache
def _expressions() -> st.SearchStrategy[str]:
    operators = st.sampled_from(["or", "or", "or", "and", "not"])
    return st.recursive(_leaves(), lambda inner: st.builds("({} {} {})".format, inner, operators, inner), max_leaves=5)


@cache
def _permissions() -> st.SearchStrategy[dict[str, str]]:
    """Any expressions; or the usual hierarchy, in which one permission contains the next, here as on the parent."""
    hierarchy = st.fixed_dictionaries(
        {
            "view": st.sampled_from(["member or edit or parent.view", "edit or parent.view or parent.edit", "edit"]),
            "edit": st.sampled_from(["owner or admin or parent.edit", "admin or parent.edit", "owner or parent.admin"]),
            "admin": st.sampled_from(["owner or parent.admin", "member or parent.edit", "owner not member", "owner"]),
        }
    )
    return st.one_of(st.fixed_dictionaries({name: _expressions() for name in PERMISSIONS}), hierarchy)


@st.composite
def schemas(draw: st.DrawFn) -> tuple[str, Targets]:
    """A schema's text and what its relations may point at."""
    targets: dict[tuple[str, str], tuple[RelationTarget, ...]] = {("user", "parent"): (RelationTarget("group"),)}
    lines = [USER]
    for kind in TYPES:
        lines.append(f"entity {kind} {{")
        for relation in RELATIONS:
            chosen = tuple(draw(_parent_targets if relation == "parent" else _user_targets))
            targets[kind, relation] = chosen
            lines.append(f"  relation {relation} {' '.join(_target_text(target) for target in chosen)}")
        lines += ["  attribute flag boolean", "  attribute level integer"]
        lines += [f"  permission {name} = {expression}" for name, expression in draw(_permissions()).items()]
        lines.append("}")
    return "\n".join(lines) + RULES, targets


@st.composite
def cases(draw: st.DrawFn) -> Case:
    """A schema, data that fits it but for some subjects beside a wildcard, a context, and five questions."""
    schema, targets = draw(schemas())
    return Case(
        schema=schema,
        tuples=tuple(draw(st.lists(_stored_tuples(targets), max_size=20, unique=True))),
        attributes=tuple(draw(st.lists(_attributes(), max_size=4, unique_by=lambda attribute: attribute.key))),
        context=draw(_contexts(targets)),
        questions=tuple(draw(st.lists(_questions(), min_size=5, max_size=5))),
    )


def fitting_tuples(schema: CompiledSchema) -> list[RelationTuple]:
    """All tuples the schema lets be stored, over two ids of each type and ``*``."""
    return [
        RelationTuple(kind, entity_id, relation, target.type.removesuffix(":*"), subject_id, target.relation)
        for kind, entity in schema.entities.items()
        for relation in entity.relations
        for target in sorted(entity.targets_with_wildcards(relation))
        for entity_id in IDS
        for subject_id in (("*",) if target.type.endswith(":*") else IDS)
    ]


def _target_text(target: RelationTarget) -> str:
    return f"@{target.type}#{target.relation}" if target.relation else f"@{target.type}"


@st.composite
def _stored_tuples(draw: st.DrawFn, targets: Targets) -> RelationTuple:
    kind, relation = draw(st.sampled_from(sorted(targets)))
    target = draw(st.sampled_from(targets[kind, relation]))
    subject_type, _, wildcard = target.type.partition(":")
    ids = ("*", "*", "*", "a") if wildcard else SUBJECT_IDS if target == _USER else IDS
    entity_id, subject_id = draw(st.sampled_from(IDS)), draw(st.sampled_from(ids))
    return RelationTuple(kind, entity_id, relation, subject_type, subject_id, target.relation)


@cache
def _attributes() -> st.SearchStrategy[Attribute]:
    flags = st.builds(AttributeValue, st.just(AttributeKind.BOOLEAN), st.booleans())
    levels = st.builds(AttributeValue, st.just(AttributeKind.INTEGER), st.integers(0, 3))
    kinds, ids = st.sampled_from([*TYPES, "user"]), st.sampled_from(IDS)
    return st.one_of(
        st.builds(Attribute, kinds, ids, st.just("flag"), flags),
        st.builds(Attribute, kinds, ids, st.just("level"), levels),
    )


def _contexts(targets: Targets) -> st.SearchStrategy[Context]:
    """Contextual rows that a node accepts, and data that may lack what a rule reads."""

    def is_accepted(row: RelationTuple) -> bool:
        subject_type = f"{row.subject_type}:*" if row.subject_id == "*" else row.subject_type
        is_declared = (subject_type, row.subject_relation) in targets[row.entity_type, row.relation]
        return is_declared and row.subject != row.entity_relation

    tuples = st.lists(_stored_tuples(targets), max_size=4).map(lambda rows: tuple(filter(is_accepted, rows)))
    attributes = st.lists(_attributes(), max_size=2)
    data = st.sampled_from([{"limit": 2.0}, {"limit": 2.0}, {}])
    some = st.builds(Context, tuples, attributes.map(tuple), data)
    return st.one_of(st.just(Context(data={"limit": 1.0})), some)


@cache
def _questions() -> st.SearchStrategy[Question]:
    entities = st.builds(EntityRef, st.sampled_from(TYPES), st.sampled_from(IDS))
    names = st.sampled_from([*PERMISSIONS, *PERMISSIONS, *RELATIONS, "flag"])
    users = st.builds(SubjectRef, st.just("user"), st.sampled_from(SUBJECT_IDS), st.just(""))
    relations = st.sampled_from(["", "member", "view"])
    usersets = st.builds(SubjectRef, st.sampled_from(TYPES), st.sampled_from(IDS), relations)
    return st.builds(Question, entities, names, st.one_of(users, users, usersets))
