"""What the commands of SpiceDB and Keto print is imported with all its limits, or refused with advice."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.tools.transfer.input_files import empty, file, stored

__all__ = ("empty",)

MODEL = """
use expiration
definition user {}
definition club { relation member: user }
caveat hours(hour int, last int, note string) { hour < last && note != "" }
definition shed {
  relation opener: user | user:* | club#member | user with expiration
  relation guest: user with hours and expiration
  permission open = opener + guest
}
"""
SCHEMA = """
entity user {}
entity club { relation member @user }
entity shed { relation opener @user @club#member }
"""
END = "2099-01-01T00:00:00Z"
VALUES = {"last": 18, "note": "a #b @c, [d]"}
PLAIN = ["shed:a/b|c#opener@user:zoe", "shed:s1#opener@club:c1#member", "shed:s1#opener@user:*"]
LIMITED = [
    f"shed:s2#opener@user:lee[expiration:{END}]",
    f"shed:s3#guest@user:kim[hours:{json.dumps(VALUES)}][expiration:{END}]",
]
ZED_TEXT = f"""\
shed:a/b|c opener user:zoe
shed:s1 opener club:c1#member
shed:s1 opener user:*
shed:s2 opener user:lee[expiration:{END}]
shed:s3 guest user:kim[hours:{json.dumps(VALUES)}][expiration:{END}]
"""
BY_ID = "--row={namespace}:{object}#{relation}@user:{subject_id}"
BY_SET = "--row={namespace}:{object}#{relation}@{subject_set_namespace}:{subject_set_object}#{subject_set_relation}"
OF_ID = {"namespace": "shed", "object": "s1", "relation": "opener", "subject_id": "zoe"}
ROW = {"entity": "shed:s1", "relation": "opener", "subject": "user:zoe"}


def response(shed, subject, relation="opener", *, of_subject=None, **limits):
    kind, name = subject.split(":")
    relationship = {
        "resource": {"objectId": shed, "objectType": "shed"},
        "relation": relation,
        "subject": {"object": {"objectId": name, "objectType": kind}, **(of_subject or {})},
    }
    return {"afterResultCursor": {"token": "c"}, "readAt": {"token": "t"}, "relationship": relationship | limits}


RESPONSES = [
    response("a/b|c", "user:zoe"),
    response("s1", "club:c1", of_subject={"optionalRelation": "member"}),
    response("s1", "user:*"),
    response("s2", "user:lee", optionalExpiresAt=END),
    response(
        "s3", "user:kim", "guest", optionalCaveat={"caveatName": "hours", "context": VALUES}, optionalExpiresAt=END
    ),
]


def printed(*values, indent=None):
    return "".join(f"{json.dumps(each, indent=indent)}\n" for each in values)


def of_set(namespace, name, relation):
    subject = {"namespace": namespace, "object": name, "relation": relation}
    return {"namespace": "shed", "object": "s1", "relation": "opener", "subject_set": subject}


def page(*rows, token=""):
    return {"relation_tuples": rows, "is_last_page": not token, "next_page_token": token}


@pytest.fixture
def tenant(empty):
    empty("schema", "write", "-", stdin=SCHEMA)
    return empty


@pytest.mark.slow
@pytest.mark.parametrize(
    "content",
    [
        ZED_TEXT,
        "".join(reversed(ZED_TEXT.splitlines(keepends=True))),
        printed(*RESPONSES, indent=2),
        printed(*(each["relationship"] for each in RESPONSES)),
    ],
    ids=["text", "text that begins with a caveat", "json", "bare relationships"],
)
def test_zeds_output_stores_what_spicedbs_text_form_stores(empty, content):
    empty("import", file(MODEL, "model.zed"))
    assert "5 read, 5 written" in empty("import", file(content)).stderr
    found = stored(empty)
    empty("import", file("\n".join(PLAIN + LIMITED), "usual"))
    assert stored(empty) == found
    assert {*PLAIN, f"shed:s2#opener@user:lee until {END}"} < {*found}
    assert sum("until" in row for row in found) > 1


@pytest.mark.parametrize(
    ("value", "column"),
    [
        (response("s1", "user:zoe", optionalStartsAt=END), "optionalStartsAt"),
        (response("s1", "club:c1", of_subject={"optional_relation": "member"}), "subject_optional_relation"),
        (response("s1", "user:zoe") | {"deleted": True}, "deleted"),
    ],
)
def test_an_unknown_key_of_a_response_stops_the_import(tenant, value, column):
    assert f"unused column {column!r}" in tenant("import", file(printed(value)), code=2).stderr
    assert stored(tenant) == []


@pytest.mark.parametrize(
    "line",
    [
        printed(response("s1", "user:zoe", optionalCaveat={"caveatName": "other"})),
        printed(response("s1", "user:zoe", optionalExpiresAt="soon")),
        "shed:s1 opener user:zoe[other]\n",
        "shed:s1 opener user:zoe revoked\n",
    ],
)
def test_a_limit_that_cannot_be_kept_rejects_its_row(tenant, line):
    first = printed(response("s9", "user:ann")) if line.startswith("{") else "shed:s9 opener user:ann\n"
    tenant("import", file(first + line), code=1)
    tenant("import", "rows.rejected.csv", code=1)
    assert stored(tenant) == ["shed:s9#opener@user:ann"]


@pytest.mark.parametrize(
    "text",
    [
        "shed:s2 opener user:lee",
        "shed:s1 opener user:zoe\nshed:s2 opener user:lee",
        "shed:s1 opener user:zoe\r\nshed:s2 opener user:lee[expir",
        "shed:s1 opener user:zoe\nshed:s2",
        "shed:s1#opener@user:zoe\nshed:s2 opener club:c1",
    ],
)
def test_zeds_text_is_refused_if_it_ends_within_a_line(tenant, text):
    line = text.count("\n") + 1
    assert f"rows:{line}: the last line has no newline" in tenant("import", file(text), code=2).stderr
    assert "the last line has no newline" in tenant("import", "-", stdin=text, code=2).stderr
    assert stored(tenant) == []


@pytest.mark.parametrize(
    "text",
    [
        "shed:s1#opener@user:zoe\nshed:s2#opener@user:lee",
        "shed:s1 opener user:zoe\nshed:s2#opener@user:lee",
        "shed:s1 opener user:zoe\nshed:s2 opener user:lee\n  ",
    ],
)
def test_other_text_needs_no_last_newline(tenant, text):
    assert "2 read, 2 written" in tenant("import", file(text)).stderr


def test_templates_may_name_the_nested_keys_of_a_response(tenant):
    row = "--row=shed:{relationship_resource_objectId}#opener@user:{relationship_subject_object_objectId}"
    others = ("relationship_resource_objectType", "relationship_relation", "relationship_subject_object_objectType")
    ignored = (f"--ignore-column={name}" for name in (*others, "readAt", "afterResultCursor"))
    tenant("import", file(printed(response("s1", "user:zoe"))), row, *ignored)
    assert stored(tenant) == ["shed:s1#opener@user:zoe"]


@pytest.mark.parametrize("indent", [None, 2])
def test_ketos_pages_are_read(tenant, indent):
    pages = printed(page(OF_ID, token="next"), page(of_set("club", "c1", "member")), page(), indent=indent)
    assert "token for a next page" in tenant("import", file(pages), BY_ID, BY_SET).stderr
    assert stored(tenant) == ["shed:s1#opener@club:c1#member", "shed:s1#opener@user:zoe"]


def test_only_a_subject_id_of_keto_needs_a_template(tenant):
    sets = of_set("club", "c1", "member"), of_set("user", "ann", "")
    assert "warning" not in tenant("import", file(printed(page(*sets)))).stderr
    assert stored(tenant) == ["shed:s1#opener@club:c1#member", "shed:s1#opener@user:ann"]
    tenant("import", file(printed(page(OF_ID)), "ids"), code=1)
    assert "@user:{subject_id}" in Path("ids.rejected.csv").read_text()


@pytest.mark.parametrize("last", [page(OF_ID, token="next"), page(OF_ID) | {"is_last_page": False}])
def test_a_file_that_ends_before_ketos_last_page_is_refused(tenant, last):
    problem = tenant("import", file(printed(page(OF_ID), last)), BY_ID, code=2).stderr
    assert "rows:2: the file ends with a page that is not the last" in problem
    assert stored(tenant) == []


@pytest.mark.parametrize("words", [[], ["--row={1}:{2}#{3}@user:{4}"]])
def test_ketos_table_is_refused_with_the_option_for_json(tenant, words):
    table = "NAMESPACE\tOBJECT\tRELATION NAME\tSUBJECT\t\nshed\t\ts1\topener\t\tzoe\t\n"
    assert "--format json" in tenant("import", file(table), *words, code=2).stderr


@pytest.mark.parametrize(
    ("value", "words", "advice"),
    [
        ({"data": [ROW], "total": 1}, [], "jq -c '.data[]'"),
        ({"data": [ROW]}, ["--row={entity}#opener@{subject}"], "jq -c '.data[]'"),
        ({"result": {"the rows": ["shed:s1#opener@user:zoe"]}}, [], """jq -c '.result["the rows"][]'"""),
        ({"grants": [ROW], "bans": [ROW]}, [], "jq -c '.grants[], .bans[]'"),
    ],
)
def test_the_error_names_a_list_that_may_hold_the_rows(tenant, value, words, advice):
    assert advice in tenant("import", file(printed(value, indent=2)), *words, code=1).stderr
    assert stored(tenant) == []


def test_a_skipped_list_of_rows_gets_the_advice_as_a_warning(tenant):
    words = "--row={entity}#opener@{subject}", "--skip-unmatched"
    assert "jq -c '.data[]'" in tenant("import", file(printed({"data": [ROW]})), *words).stderr
