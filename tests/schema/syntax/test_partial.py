"""Partial writes: what they change, what they refuse, and that order of arrival does not matter."""
# ruff: noqa: E501  # a table reads better with one case to a line

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, InvalidSchema, NotFound
from ringward.schema.compiled import ComputedUserset, RelationTarget
from ringward.schema.compiler import compile_schema
from ringward.schema.syntax.parser import parse_member, parse_schema
from ringward.schema.syntax.partial import Partial, apply_partials
from tests.schema.samples import SAMPLE
from tests.support.generated_schemas import schemas


def test_writes_updates_and_deletes_are_made() -> None:
    changes = Partial(
        write=["relation reader @user @team#member", "permission see = reader or owner;"],
        update=["relation owner @user @team#lead", "action purge = owner"],
        delete=["read"],
    )
    file = compile_schema(apply_partials(SAMPLE, {"file": changes})).entities["file"]
    assert file.relations["owner"] == (RelationTarget("user"), RelationTarget("team", "lead"))
    assert list(file.relations) == ["owner", "team", "reader"]
    assert list(file.permissions) == ["purge", "see"]
    assert file.permissions["purge"] == ComputedUserset("owner")


def test_no_partials_change_nothing() -> None:
    assert apply_partials(SAMPLE, {}) == SAMPLE
    assert apply_partials(parse_schema(SAMPLE), {"file": Partial()}) == SAMPLE


def test_the_rest_keeps_its_comments_and_layout() -> None:
    text = """// People.
entity user {}
entity doc {
    relation owner @user   // exactly one
    relation old @user // goes with its line

    /* Reading. */
    permission view = owner or // or else
        old // stays
}
"""
    doc = Partial(["permission edit = owner", "relation new @user"], ["permission view = new"], ["old"])
    wanted = """// People.
entity user {
  attribute admin boolean
}
entity doc {
    relation owner @user   // exactly one
    relation new @user

    /* Reading. */
    permission view = new // stays
    permission edit = owner
}
"""
    assert apply_partials(text, {"doc": doc, "user": Partial(["attribute admin boolean"])}) == wanted


@given(schemas(), st.data())
def test_edits_in_any_layout_give_the_wanted_members(text: str, data: st.DataObject) -> None:
    entity = data.draw(st.sampled_from(parse_schema(text).entities))
    texts = {"RelationNode": "relation %s @q", "AttributeNode": "attribute %s q", "PermissionNode": "action %s = q"}
    fates = {member: data.draw(st.sampled_from(["keep", "update", "delete"])) for member in entity.members}
    updates = {one: texts[type(one).__name__] % one.name.text for one, fate in fates.items() if fate == "update"}
    writes = [each % f"new{number}" for number, each in enumerate(texts.values())]
    deletes = [one.name.text for one, fate in fates.items() if fate == "delete"]
    edited = parse_schema(apply_partials(text, {entity.name.text: Partial(writes, [*updates.values()], deletes)}))
    kept = [one for one, fate in fates.items() if fate == "keep"]
    (changed,) = (one for one in edited.entities if one.name == entity.name)
    assert set(changed.members) == {*kept, *map(parse_member, [*writes, *updates.values()])}
    assert set(edited.definitions) - {changed} == set(parse_schema(text).definitions) - {entity}


@pytest.mark.parametrize(
    ("entity", "partial", "kind", "code", "message"),
    [
        ("file", Partial(write=["relation owner @user"]), InvalidRequest, ErrorCode.ALREADY_EXIST, "file#owner exists"),
        ("file", Partial(write=["attribute owner string"]), InvalidRequest, ErrorCode.ALREADY_EXIST, "file#owner"),
        ("file", Partial(write=["relation a @user", "attribute a string"]), InvalidRequest, ErrorCode.ALREADY_EXIST, "file#a"),
        ("file", Partial(update=["relation owne @user"]), NotFound, ErrorCode.REFERENCE_NOT_FOUND, "did you mean 'owner'?"),
        ("file", Partial(delete=["sizes"]), NotFound, ErrorCode.REFERENCE_NOT_FOUND, "did you mean 'size'?"),
        ("file", Partial(delete=["size", "size"]), NotFound, ErrorCode.REFERENCE_NOT_FOUND, "no member 'size'"),
        ("fille", Partial(), NotFound, ErrorCode.ENTITY_STATEMENT_NOT_FOUND, "did you mean 'file'?"),
        ("small", Partial(), InvalidRequest, ErrorCode.CANNOT_CONVERT_TO_ENTITY_STATEMENT, "'small' is a rule"),
        ("file", Partial(write=[""]), InvalidSchema, ErrorCode.SCHEMA_PARSE, "no valid statement found"),
        ("file", Partial(write=["entity x {}"]), InvalidSchema, ErrorCode.SCHEMA_PARSE, "1:1: "),
        ("file", Partial(write=["relation a @user relation b @user"]), InvalidSchema, ErrorCode.SCHEMA_PARSE, "1:18: "),
        ("file", Partial(update=["nonsense relation owner @user"]), InvalidSchema, ErrorCode.SCHEMA_PARSE, "1:1: "),
    ],
)  # fmt: skip
def test_inapplicable_partials_are_rejected(
    entity: str, partial: Partial, kind: type[AuthzError], code: ErrorCode, message: str
) -> None:
    with pytest.raises(kind) as caught:
        apply_partials(SAMPLE, {entity: partial})
    assert caught.value.code is code
    assert message in str(caught.value)


def test_a_schema_without_entities_has_nothing_to_change() -> None:
    with pytest.raises(InvalidSchema) as caught:
        apply_partials("", {})
    assert str(caught.value) == "1:1: no entity references found in schema"
    assert caught.value.code is ErrorCode.NO_ENTITY_REFERENCES_FOUND_IN_SCHEMA


def test_an_update_to_another_kind_fails_to_compile_as_a_duplicate() -> None:
    merged = apply_partials(SAMPLE, {"file": Partial(update=["attribute owner string"])})
    with pytest.raises(InvalidSchema, match="duplication found for file#owner"):
        compile_schema(merged)


def test_within_a_call_writes_come_before_deletes() -> None:
    assert "relation extra" not in apply_partials(
        SAMPLE, {"user": Partial(write=["relation extra @user"], delete=["extra"])}
    )


def test_the_error_of_the_alphabetically_first_entity_is_reported() -> None:
    for names in (["user", "file"], ["file", "user"]):
        with pytest.raises(NotFound, match="'file' has no member"):
            apply_partials(SAMPLE, {name: Partial(delete=["nothing"]) for name in names})


@given(schemas(), st.data())
def test_deleted_members_can_be_written_back(text: str, data: st.DataObject) -> None:
    tree = parse_schema(text)
    entity = data.draw(st.sampled_from(tree.entities))
    if entity.members:
        member = data.draw(st.sampled_from(entity.members))
        source = tree.source.text[member.span.start : member.span.end]
        without = apply_partials(text, {entity.name.text: Partial(delete=[member.name.text])})
        back = apply_partials(without, {entity.name.text: Partial(write=[source])})
        assert compile_schema(back).entities == compile_schema(text).entities
