"""Expansion of bundles into changesets, and rejection of argument injection."""

from __future__ import annotations

import re
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.api.bundle_changes import MAX_FILLED_CHARACTERS, changes_of, check_bundle, count_changes
from ringward.model.attributes import Attribute
from ringward.model.errors import ErrorCode, InvalidRequest, LimitExceeded
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Bundle, BundleOperation, Changeset

_FRAGMENTS = ["a", "user", "group", "member", "owner", "size", "integer", "1", "..."]
hostile = st.lists(st.sampled_from([*_FRAGMENTS, *":#@$|*,& \0", "{{.b}}"]), max_size=8).map("".join)


def test_each_operation_is_a_changeset_in_order() -> None:
    bundle = _bundle(
        BundleOperation(("doc:{{.id}}#owner@user:{{.uid}}",), (), ("doc:{{.id}}$size|integer:{{.n}}",), ()),
        BundleOperation((), ("doc:{{.id}}#viewer@group:{{.uid}}#member",), (), ("doc:{{ .id }}$size|integer:0",)),
    )
    size = Attribute.parse("doc:1$size|integer:7")
    assert changes_of(bundle, {"id": "1", "uid": "ann", "n": "7"}) == [
        Changeset((RelationTuple.parse("doc:1#owner@user:ann"),), (size,)),
        Changeset((), (), (RelationTuple.parse("doc:1#viewer@group:ann#member"),), (size.key,)),
    ]
    assert count_changes(bundle) == 4


def test_a_bundle_without_operations_changes_nothing() -> None:
    assert changes_of(_bundle(), {}) == []
    assert count_changes(_bundle()) == 0


@given(first=hostile, second=hostile)
def test_no_value_alters_what_a_tuple_template_fixes(first: str, second: str) -> None:
    bundle = _bundle(BundleOperation(("doc:{{.a}}#viewer@user:{{.b}}",)))
    try:
        (changes,) = changes_of(bundle, {"a": first, "b": second})
    except InvalidRequest:
        return
    assert changes.tuples_written == (RelationTuple("doc", first, "viewer", "user", second),)


@given(left=hostile, who=hostile)
def test_an_open_subject_leaves_the_rest_of_the_template_fixed(left: str, who: str) -> None:
    bundle = _bundle(BundleOperation(("doc:{{.a}}#viewer@{{.b}}",)))
    try:
        (changes,) = changes_of(bundle, {"a": left, "b": who})
    except InvalidRequest:
        return
    (row,) = changes.tuples_written
    assert row[:3] == ("doc", left, "viewer")
    assert str(row.subject) == who.removesuffix("#...")


@given(id_=hostile, value=hostile)
def test_no_value_alters_what_an_attribute_template_fixes(id_: str, value: str) -> None:
    text = "doc:{{.a}}$title|string:{{.b}}"
    bundle = _bundle(BundleOperation((), (), (text,), (text,)))
    try:
        (changes,) = changes_of(bundle, {"a": id_, "b": value})
    except InvalidRequest:
        return
    (attribute,) = changes.attributes_written
    assert (*attribute.key, attribute.value.value) == ("doc", id_, "title", value)
    assert changes.attributes_deleted == (attribute.key,)


@pytest.mark.parametrize("value", ["ann#member", "ann#...", "ann#", "", "a b", "b$c", "<a>", "a\u200b"])
@pytest.mark.parametrize("list_name", ["relationships_write", "relationships_delete"])
def test_invalid_id_is_rejected_and_quoted(value: str, list_name: str) -> None:
    bundle = _bundle(BundleOperation(**{list_name: ("doc:1#viewer@user:{{.uid}}",)}))
    with pytest.raises(InvalidRequest, match=re.escape(repr(f"doc:1#viewer@user:{value}"))) as refusal:
        changes_of(bundle, {"uid": value})
    assert refusal.value.code is ErrorCode.VALIDATION
    assert "bundle 'b'" in str(refusal.value)


@pytest.mark.parametrize("value", ["ann#member", "1$size|integer:1", "1$x"])
def test_attribute_delete_rejects_argument_injection(value: str) -> None:
    bundle = _bundle(BundleOperation(attributes_delete=("doc:{{.id}}$size|integer:0",)))
    with pytest.raises(InvalidRequest):
        changes_of(bundle, {"id": value})


@pytest.mark.parametrize("uid", ["ann@example.com", "urn:ann", "a:b@c:d", "auth0|5f7c8e", "uid=ann,ou=people", "a/b"])
def test_id_may_contain_any_character_the_contract_accepts(uid: str) -> None:
    bundle = _bundle(BundleOperation(("doc:{{.uid}}#viewer@user:{{.uid}}", "doc:1#viewer@team:{{.uid}}#member")))
    (changes,) = changes_of(bundle, {"uid": uid})
    assert changes.tuples_written == (
        RelationTuple("doc", uid, "viewer", "user", uid),
        RelationTuple("doc", "1", "viewer", "team", uid, "member"),
    )


@pytest.mark.parametrize("value", ["u1,admin", " u1 ", "C# & <b> for $5, a@b|c:d", "\n", "string:x"])
def test_an_argument_is_one_value_of_an_attribute(value: str) -> None:
    texts = ("doc:1$title|string:{{.x}}", "doc:1$tags|string[]:{{.x}}", "doc:1$more|string[]:a,{{.x}},<{{.x}}>")
    (changes,) = changes_of(_bundle(BundleOperation(attributes_write=texts)), {"x": value})
    values = [attribute.value.value for attribute in changes.attributes_written]
    assert values == [value, (value,), ("a", value, f"<{value}>")]


def test_template_literal_may_contain_special_id_characters() -> None:
    rows = ("user:{{.n}}@example.com#friend@user:auth0|{{.n}}",)
    bundle = _bundle(BundleOperation(rows, (), ("user:auth0|{{.n}}$open|boolean:True",), ()))
    check_bundle(bundle)
    (changes,) = changes_of(bundle, {"n": "ann"})
    assert list(map(str, changes.tuples_written)) == ["user:ann@example.com#friend@user:auth0|ann"]
    assert list(map(str, changes.attributes_written)) == ["user:auth0|ann$open|boolean:true"]


def test_open_subject_may_contain_special_id_characters() -> None:
    (changes,) = changes_of(_bundle(BundleOperation(("doc:1#viewer@{{.who}}",))), {"who": "user:ann@example.com"})
    assert changes.tuples_written == (RelationTuple("doc", "1", "viewer", "user", "ann@example.com"),)


def test_whitespace_is_trimmed_except_in_string_values() -> None:
    texts = (" doc:{{.id}}$tags|string[]:red, blue", "doc:{{.id}}$sizes|integer[]:1, 2")
    (changes,) = changes_of(_bundle(BundleOperation((" doc:{{.id}}#owner@user:1 ",), (), texts)), {"id": "1"})
    assert changes.tuples_written == (RelationTuple("doc", "1", "owner", "user", "1"),)
    assert [attribute.value.value for attribute in changes.attributes_written] == [("red", " blue"), (1, 2)]


def test_a_list_without_any_text_is_empty() -> None:
    bundle = _bundle(BundleOperation(attributes_write=("doc:1$tags|string[]:{{.tags}}",)))
    (changes,) = changes_of(bundle, {})
    assert changes.attributes_written[0].value.value == ()


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("doc:1$sizes|integer[]:{{.x}}", "1,2"),
        ("doc:1${{.x}}|integer:1", "size|integer:2"),
        ("doc:1$size|{{.x}}:1", "integer:1"),
        ("{{.x}}|integer:1", "doc:1"),
    ],
)
def test_value_invalid_for_its_placeholder_is_rejected(text: str, value: str) -> None:
    with pytest.raises(InvalidRequest) as refusal:
        changes_of(_bundle(BundleOperation(attributes_write=(text,))), {"x": value})
    assert refusal.value.code is ErrorCode.VALIDATION


@pytest.mark.parametrize("text", ["doc:1#viewer@team:a#{{.x}}", "doc:1#{{.x}}@user:ann", "{{.x}}@user:ann"])
def test_a_relation_that_is_left_out_is_refused(text: str) -> None:
    """``team:a#`` must not become the team itself."""
    with pytest.raises(InvalidRequest):
        changes_of(_bundle(BundleOperation((text,))), {"x": ""})


def test_ellipsis_subject_relation_means_no_relation() -> None:
    (changes,) = changes_of(_bundle(BundleOperation(("doc:1#viewer@user:{{.uid}}#...",))), {"uid": "ann"})
    assert changes.tuples_written == (RelationTuple.parse("doc:1#viewer@user:ann"),)


def test_declared_arguments_are_required_and_extra_ones_allowed() -> None:
    bundle = _bundle(BundleOperation(("doc:{{.id}}#owner@user:ann",)), arguments=("id", "uid"))
    with pytest.raises(InvalidRequest, match="missing 'uid'") as refusal:
        changes_of(bundle, {"id": "1"})
    assert refusal.value.code is ErrorCode.MISSING_ARGUMENT
    assert changes_of(bundle, {"id": "1", "uid": "", "more": "x"})


def test_a_run_makes_a_bounded_amount_of_text() -> None:
    bundle = _bundle(BundleOperation(attributes_write=("doc:1$title|string:" + "{{.x}}" * 100,)))
    assert changes_of(bundle, {"x": "x" * 1_000})
    with pytest.raises(LimitExceeded):
        changes_of(bundle, {"x": "x" * (MAX_FILLED_CHARACTERS // 100)})


def test_a_long_result_is_quoted_in_part() -> None:
    bundle = _bundle(BundleOperation(("doc:{{.x}}#owner@user:ann",)))
    with pytest.raises(InvalidRequest) as refusal:
        changes_of(bundle, {"x": "x:" * 100_000})
    assert len(str(refusal.value)) < 2_000


@pytest.mark.parametrize(
    "operation",
    [
        BundleOperation(relationships_write=("doc:1#owner",)),
        BundleOperation(relationships_write=("doc:1#owner@user:a b",)),
        BundleOperation(relationships_delete=("doc:{{.a}}@user:b#c#d",)),
        BundleOperation(relationships_write=("{{.a}}#owner#x@y:z",)),
        BundleOperation(relationships_write=("doc:{{.a}}#{{if .b}}owner{{end}}@user:c",)),
        BundleOperation(attributes_write=("doc:1$size|integer:many",)),
        BundleOperation(attributes_write=("doc:1$size|number:1",)),
        BundleOperation(attributes_write=("doc:{{.a}}|integer$size:1",)),
        BundleOperation(attributes_delete=("doc:{{.a}}$size|integer:1:2",)),
        BundleOperation(attributes_delete=("doc:1$size",)),
    ],
)
def test_template_invalid_for_all_arguments_is_rejected_when_stored(operation: BundleOperation) -> None:
    with pytest.raises(InvalidRequest) as refusal:
        check_bundle(_bundle(operation))
    assert refusal.value.code is ErrorCode.VALIDATION


@pytest.mark.parametrize(
    "operation",
    [
        BundleOperation(relationships_write=("{{.row}}", "{{.a}}#{{.b}}@{{.c}}", "doc:{{.a}}{{.b}}")),
        BundleOperation(relationships_delete=("{{.t}}:{{.i}}#{{.r}}@{{.st}}:{{.si}}#{{.sr}}", "doc:1#owner@user:*")),
        BundleOperation(attributes_write=("{{.row}}", "doc:{{.a}}${{.n}}|{{.k}}:{{.v}}", "d:1$s|string:{{.a}} $5, $6")),
        BundleOperation(attributes_delete=("doc:{{.a}}$tags|string[]:", "doc:1$public|boolean:true")),
    ],
)
def test_template_valid_for_some_argument_is_stored(operation: BundleOperation) -> None:
    check_bundle(_bundle(operation))


def test_argument_may_supply_separators_missing_from_the_template() -> None:
    rows = ("{{.row}}", "doc:2#viewer@{{.who}}", "{{.what}}#owner@{{.team}}#member", "{{.relation}}@user:ann")
    given = {"row": "doc:1#owner@user:ann", "who": "group:g#member", "what": "doc:3", "team": "team:t"}
    bundle = _bundle(BundleOperation(rows, (), ("{{.all}}", "{{.what}}$size|integer:1", "{{.size}}|integer:2"), ()))
    (changes,) = changes_of(
        bundle, given | {"relation": "doc:4#owner", "all": "doc:1$tags|string[]:a,b", "size": "doc:4$size"}
    )
    assert list(map(str, changes.tuples_written)) == [
        "doc:1#owner@user:ann",
        "doc:2#viewer@group:g#member",
        "doc:3#owner@team:t#member",
        "doc:4#owner@user:ann",
    ]
    assert list(map(str, changes.attributes_written)) == [
        "doc:1$tags|string[]:a,b",
        "doc:3$size|integer:1",
        "doc:4$size|integer:2",
    ]


@pytest.mark.parametrize(
    "list_name", ["relationships_write", "relationships_delete", "attributes_write", "attributes_delete"]
)
def test_duplicate_template_in_a_list_is_rejected(list_name: str) -> None:
    text = "doc:1#owner@user:ann" if list_name.startswith("r") else "doc:1$public|boolean:true"
    with pytest.raises(InvalidRequest, match=re.escape(f"{list_name} has {text!r} twice")) as refusal:
        check_bundle(_bundle(BundleOperation(**{list_name: (text, text)})))
    assert refusal.value.code is ErrorCode.ALREADY_EXIST
    check_bundle(_bundle(BundleOperation(**{list_name: (text,)}), BundleOperation(**{list_name: (text,)})))


def _bundle(*operations: BundleOperation, arguments: Sequence[str] = ()) -> Bundle:
    return Bundle("b", arguments, operations)
