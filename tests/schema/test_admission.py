"""Tests validation of writes against a schema: accepted data, order of checks and error messages."""

from __future__ import annotations

from contextlib import nullcontext
from functools import partial

import pytest

from ringward.model.attributes import Attribute
from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, NotFound
from ringward.model.tuples import RelationTuple
from ringward.schema.admission import admit_attribute, admit_tuple, ensure_effective, ensure_effective_in_latest
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.restrictions import Restrictions
from tests.schema.samples import SAMPLE

SCHEMA = compile_schema(SAMPLE)


@pytest.mark.parametrize("text", ["team:1#lead@user:1", "team:1#member@team:2#lead", "team:1#member@team:1#lead"])
def test_tuples_of_declared_targets_are_admitted(text: str) -> None:
    admit_tuple(SCHEMA, RelationTuple.parse(text))


@pytest.mark.parametrize(
    ("text", "kind", "code", "message"),
    [
        ("tem:1#lead@user:1", NotFound, ErrorCode.SCHEMA_NOT_FOUND, "no entity type 'tem'; did you mean 'team'?"),
        ("small:1#lead@user:1", NotFound, ErrorCode.ENTITY_DEFINITION_NOT_FOUND, "'small' is a rule"),
        (
            "tem:1#x@tem:1#x",
            NotFound,
            ErrorCode.SCHEMA_NOT_FOUND,
            "no entity type 'tem'",
        ),
        (
            "team:1#oops@team:1#oops",
            InvalidRequest,
            ErrorCode.ENTITY_AND_SUBJECT_CANNOT_BE_EQUAL,
            "cannot be equal: team:1#oops@team:1#oops",
        ),
        ("team:1#leed@user:1", NotFound, ErrorCode.RELATION_DEFINITION_NOT_FOUND, "did you mean 'lead'?"),
        ("file:1#read@user:1", NotFound, ErrorCode.RELATION_DEFINITION_NOT_FOUND, "it is a permission"),
        ("file:1#size@user:1", NotFound, ErrorCode.RELATION_DEFINITION_NOT_FOUND, "it is an attribute"),
        ("team:1#lead@team:1", NotFound, ErrorCode.SUBJECT_TYPE_NOT_FOUND, "team#lead takes @user, not @team"),
        (
            "team:1#member@team:2",
            NotFound,
            ErrorCode.SUBJECT_TYPE_NOT_FOUND,
            "takes @user, @team#lead, not @team",
        ),
        (
            "team:1#member@team:1#member",
            InvalidRequest,
            ErrorCode.ENTITY_AND_SUBJECT_CANNOT_BE_EQUAL,
            "cannot be equal",
        ),
        ("team:1#member@nobody:2", NotFound, ErrorCode.SUBJECT_TYPE_NOT_FOUND, "not @nobody"),
    ],
)
def test_other_tuples_are_refused(text: str, kind: type[AuthzError], code: ErrorCode, message: str) -> None:
    with pytest.raises(kind) as caught:
        admit_tuple(SCHEMA, RelationTuple.parse(text))
    assert caught.value.code is code
    assert message in str(caught.value)


def test_attributes_of_the_declared_kind_are_admitted() -> None:
    admit_attribute(SCHEMA, Attribute.parse("file:1$listed|boolean:true"))
    admit_attribute(SCHEMA, Attribute.parse("file:1$size|integer:3"))


@pytest.mark.parametrize(
    ("text", "code", "message"),
    [
        ("fil:1$size|integer:1", ErrorCode.SCHEMA_NOT_FOUND, "did you mean 'file'?"),
        ("small:1$size|integer:1", ErrorCode.ENTITY_DEFINITION_NOT_FOUND, "is a rule"),
        ("file:1$sise|integer:1", ErrorCode.ATTRIBUTE_DEFINITION_NOT_FOUND, "did you mean 'size'?"),
        ("file:1$owner|integer:1", ErrorCode.ATTRIBUTE_DEFINITION_NOT_FOUND, "no attribute 'owner'"),
        ("file:1$size|double:1.5", ErrorCode.ATTRIBUTE_TYPE_MISMATCH, "file$size is integer, got double:1.5"),
        ("file:1$size|integer[]:1", ErrorCode.ATTRIBUTE_TYPE_MISMATCH, "file$size is integer, got integer[]:1"),
    ],
)
def test_other_attributes_are_refused(text: str, code: ErrorCode, message: str) -> None:
    with pytest.raises(NotFound) as caught:
        admit_attribute(SCHEMA, Attribute.parse(text))
    assert caught.value.code is code
    assert message in str(caught.value)


def _shed(members: str, excluded: str = "barred") -> CompiledSchema:
    return compile_schema(f"""
entity user {{}}
entity crew {{ relation member @user }}
entity shed {{
  relation opener @user
  {members}
  attribute risks double[]
  permission open = opener not {excluded}
}}""")


def _ensure_effective(schema: CompiledSchema, row: RelationTuple | Attribute) -> None:
    ensure_effective(schema, Restrictions(schema), row)


@pytest.mark.parametrize("value", ["double:nan", "double[]:1,NaN"])
def test_nan_is_ineffective(value: str) -> None:
    with pytest.raises(InvalidRequest, match=r"shed:1\$risks has NaN"):
        _ensure_effective(SCHEMA, Attribute.parse(f"shed:1$risks|{value}"))
    _ensure_effective(SCHEMA, Attribute.parse("shed:1$risks|double[]:inf"))
    _ensure_effective(SCHEMA, Attribute.parse("shed:1$name|string:nan"))


def test_a_star_is_ineffective_only_as_a_ban_without_a_wildcard() -> None:
    ban = RelationTuple.parse("shed:1#barred@user:*")
    for schema in (_shed("relation barred @user"), _shed("relation locked @user renamed from barred", "locked")):
        with pytest.raises(InvalidRequest, match="would ban nobody"):
            _ensure_effective(schema, ban)
        _ensure_effective(schema, ban._replace(relation="opener"))
    _ensure_effective(_shed("relation barred @user:*"), ban)


@pytest.mark.parametrize(
    ("members", "excluded", "is_effective"),
    [
        ("relation locked @user", "locked", False),
        ("relation barred @crew#member", "barred", False),
        ("relation barred @user @crew#member", "barred", True),
        ("relation locked @user renamed from barred", "locked", True),
    ],
)
def test_a_pinned_ban_must_fit_the_latest_version(members: str, excluded: str, *, is_effective: bool) -> None:
    latest = _shed(members, excluded)
    pinned = Restrictions(_shed("relation barred @user\n relation guest @user"))
    ensure = partial(ensure_effective_in_latest, pinned=pinned, latest=latest, restrictions=Restrictions(latest))
    ensure(RelationTuple.parse("shed:1#guest@user:zoe"))
    with nullcontext() if is_effective else pytest.raises(NotFound, match="would ban nobody"):
        ensure(RelationTuple.parse("shed:1#barred@user:zoe"))
