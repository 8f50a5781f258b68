"""The bodies of Permify's data and schema writes are imported, and those of its deletes never are."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.tools.transfer.input_files import empty, file, stored

__all__ = ("empty",)

SCHEMA = "entity user {}\nentity doc {\n  relation owner @user\n  attribute public boolean\n}\n"
ANN, BEN = (
    {"entity": {"type": "doc", "id": "1"}, "relation": "owner", "subject": {"type": "user", "id": name, "relation": ""}}
    for name in ("ann", "ben")
)
PUBLIC = {
    "entity": {"type": "doc", "id": "1"},
    "attribute": "public",
    "value": {"@type": "type.googleapis.com/base.v1.BooleanValue", "data": True},
}
DATA = {"metadata": {"schema_version": ""}, "tuples": [ANN], "attributes": [PUBLIC]}
STORED = ["doc:1#owner@user:ann", "doc:1$public|boolean:true"]
FGA = {"user": "user:ann", "relation": "owner", "object": "doc:1"}
NOTE = {"_comment": "revoked on 2020-01-01"}


@pytest.fixture
def docs(empty):
    empty("import", file(SCHEMA, "a.perm"))
    return empty


def lines(*bodies):
    return "\n".join(map(json.dumps, bodies))


@pytest.mark.parametrize(
    "text",
    [
        json.dumps(DATA),
        json.dumps(DATA, indent=2),
        json.dumps(DATA).replace(', "tuples": [', ',\n"tuples": [\n'),
        lines({"metadata": {}, "tuples": [ANN], "attributes": None}, {"metadata": None, "attributes": [PUBLIC]}),
    ],
)
def test_a_data_write_is_imported(docs, text):
    assert "warning" not in docs("import", file(text)).stderr
    assert stored(docs) == STORED


@pytest.mark.parametrize(
    "text",
    [
        lines({"schema": "entity user {}"}, {"schema": SCHEMA}, DATA),
        json.dumps([DATA, {"schema": SCHEMA}], indent=1),
        json.dumps({"schema": SCHEMA, **DATA}),
    ],
)
def test_a_schema_write_comes_before_the_rows(empty, text):
    assert "2 would be written" in empty("import", "-", "--dry-run", stdin=text).stderr
    assert "has no schema" in empty("import", file("doc:1#owner@user:ann"), code=2).stderr
    assert "schema: written" in empty("import", "-", stdin=text).stderr
    assert stored(empty) == STORED
    assert "schema: unchanged" in empty("import", file(text)).stderr


def test_another_schema_needs_a_choice(docs):
    body = file(json.dumps({"schema": SCHEMA + "entity team {}"}))
    assert "choose --schema write or keep" in docs("import", body, code=2).stderr
    assert "has only a schema" in docs("import", body, "--schema", "keep").stderr
    assert "schema: written" in docs("import", body, "--schema", "write").stderr


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (lines({"schema": "entity {"}, {"schema": SCHEMA}), "rows:1: the schema is not valid"),
        (lines({"schema": ""}), "the schema has no entity"),
        (lines({"schema": SCHEMA, "relationships": []}), "unexpected key 'relationships'"),
        (f'{{"schema": "{SCHEMA}"}}', "write each line break in it as \\n"),
    ],
)
def test_a_faulty_schema_write_stops_the_import(docs, text, problem):
    assert problem in docs("import", file(f"{text}\n{json.dumps(DATA)}"), code=2).stderr
    assert not stored(docs)


@pytest.mark.parametrize(
    "text",
    [
        lines({**NOTE, "schema": SCHEMA}, NOTE, {**NOTE, "metadata": NOTE, "tuples": [NOTE, {**ANN, **NOTE}]}),
        lines({"tuples": [{**ANN, "subject": {**ANN["subject"], **NOTE}}], "_note": ["two", "lines"]}),
        lines({"_note": "a", "writes": {**NOTE, "tuple_keys": [{**FGA, **NOTE}]}, "deletes": [NOTE]}),
        lines({"_note": "a", "writes": [FGA]}),
        f'{{"_comment": "a", "tuples": [{json.dumps(ANN)}], "_comment": "b"}}',
    ],
)
def test_comments_are_no_reason_to_refuse_a_body(docs, text):
    assert "warning" not in docs("import", file(text)).stderr
    assert stored(docs) == STORED[:1]


def test_a_model_of_openfga_may_have_comments(empty):
    model = {**NOTE, "schema_version": "1.1", "type_definitions": [{**NOTE, "type": "user"}]}
    assert "schema: written" in empty("import", file(json.dumps(model))).stderr


@pytest.mark.parametrize(
    ("more", "reason"),
    [
        ({"_deleted": True}, "unexpected key '_deleted'"),
        ({"operation": "delete"}, "unexpected key 'operation'"),
        ({"metadata": {"delete": True}}, "unexpected key 'delete' in 'metadata'"),
        ({"attributes": PUBLIC}, "expected a list under 'attributes'"),
        ({"tuple_filter": {}}, "is the body of a delete"),
    ],
)
def test_a_body_with_an_unknown_key_is_rejected_whole(docs, more, reason):
    docs("import", file(json.dumps(DATA | more)), "--skip-unmatched", code=1)
    assert reason in Path("rows.rejected.csv").read_text()
    docs("import", "rows.rejected.csv", code=1)
    assert not stored(docs)


@pytest.mark.parametrize("key", ["tuple_filter", "filter"])
def test_a_delete_is_never_written(docs, key):
    template = f"doc:{{{key}_entity_id}}#owner@user:{{{key}_subject_id}}"
    body = {key: {**ANN, "entity": {"id": "1"}, "subject": {"id": "ann"}}}
    docs("import", file(json.dumps(body)), "--row", template, code=1)
    assert "is the body of a delete" in Path("rows.rejected.csv").read_text()
    spread = f'{{"{key}":\n{json.dumps(ANN)}\n}}'
    docs("import", file(spread), code=1)
    docs("import", file(f"{json.dumps(BEN)}\n{spread}"), code=2)
    assert not stored(docs)


def test_a_body_for_another_tenant_stops_the_import(run, address, tmp_path):
    seed = tmp_path / "seed.json"
    seed.write_text(lines({"schema": SCHEMA}, {"tenant_id": tmp_path.name, **DATA}))
    refused = run("import", str(seed), "--address", address, "--tenant", f"not-{tmp_path.name}")
    assert (refused.exit_code, f"the body has the tenant_id {tmp_path.name!r}" in refused.stderr) == (2, True)
    assert "schema: written" not in refused.stderr
    assert run("import", str(seed), "--address", address, "--tenant", tmp_path.name).exit_code == 0


@pytest.mark.parametrize(
    ("body", "key"),
    [
        ({"metadata": {"schema_version": "v1"}, "tuples": [ANN]}, "metadata.schema_version"),
        ({"metadata": {"snap_token": "", "depth": 20}, "tuples": [ANN]}, "metadata.depth"),
        ({"writes": [FGA], "store_id": "01H"}, "store_id"),
        ({"writes": [FGA], "authorization_model_id": "01H"}, "authorization_model_id"),
        ({"writes": {"tuple_keys": [FGA], "on_duplicate": "error"}}, "on_duplicate"),
    ],
)
def test_a_field_without_an_effect_gives_a_warning(docs, body, key):
    assert f"{key} has no effect" in docs("import", file(json.dumps(body))).stderr
    assert stored(docs) == STORED[:1]


def test_a_rejected_row_of_a_body_can_be_corrected(docs):
    docs("import", file(json.dumps({**DATA, "tuples": [ANN, {**BEN, "relation": "ownr"}]})), code=1)
    docs("import", file(Path("rows.rejected.csv").read_text().replace("ownr", "owner"), "again.csv"))
    assert stored(docs) == sorted([*STORED, "doc:1#owner@user:ben"])


def test_a_row_may_have_columns_that_a_body_has(docs):
    docs("import", file('{"tenant_id": "1", "schema": "ann"}'), "--row", "doc:{tenant_id}#owner@user:{schema}")
    docs("import", file(json.dumps({**BEN, "attributes": [PUBLIC]})), "--ignore-column", "attributes")
    assert stored(docs) == ["doc:1#owner@user:ann", "doc:1#owner@user:ben"]


def test_a_body_may_have_carriage_returns_for_line_ends(docs):
    docs("import", file(json.dumps(DATA, indent=2).replace("\n", "\r")))
    assert stored(docs) == STORED


def test_a_comma_before_a_bracket_is_named(docs):
    text = json.dumps(DATA, indent=2).removesuffix("\n}") + ",\n}"
    assert "remove the comma before '}'" in docs("import", file(text), code=2).stderr


@pytest.mark.parametrize(
    ("row", "reason"),
    [({**ANN, "subject": {"id": "ann"}}, "a relation, but"), ({**PUBLIC, "entity": {"id": "1"}}, "an attribute, but")],
)
def test_an_incomplete_row_is_rejected_with_what_it_needs(docs, row, reason):
    docs("import", file(json.dumps({"metadata": {}, "tuples" if "relation" in row else "attributes": [row]})), code=1)
    assert reason in Path("rows.rejected.csv").read_text()


PRIVATE = {**PUBLIC, "value": {**PUBLIC["value"], "data": False}}
MISSPELT = {**BEN, "subject": {"type": "user", "id": "ben", "relaton": "member"}}


@pytest.mark.parametrize(
    ("text", "value", "warns"),
    [
        (lines({"metadata": {}, "attributes": [PRIVATE, PUBLIC, PUBLIC]}), "false", True),
        (lines({"metadata": {}, "attributes": [PUBLIC, PUBLIC]}), "true", False),
        (lines({"metadata": {}, "attributes": [PRIVATE]}, {"metadata": {}, "attributes": [PUBLIC]}), "true", False),
        (lines({"attributes": [PRIVATE, PUBLIC], "continuous_token": ""}), "true", False),
    ],
)
def test_the_first_value_of_an_attribute_counts_only_within_a_write(docs, text, value, warns):
    assert ("the first counts" in docs("import", file(text)).stderr) == warns
    assert stored(docs) == [f"doc:1$public|boolean:{value}"]


@pytest.mark.parametrize(
    ("name", "row", "key"),
    [
        ("tuples", MISSPELT, "subject.relaton"),
        ("tuples", {**BEN, "entity": {**BEN["entity"], "relation": "x"}}, "entity.relation"),
        ("tuples", {**BEN, "status": "revoked"}, "status"),
        ("attributes", {**PUBLIC, "subject": BEN["subject"]}, "subject"),
    ],
)
def test_a_row_of_a_write_with_an_unknown_key_is_rejected_until_it_is_corrected(docs, name, row, key):
    body = {"metadata": {}, "tuples": [ANN], "attributes": []}
    body[name].append(row)
    docs("import", file(json.dumps(body)), code=1)
    assert f"unexpected key {key!r}" in Path("rows.rejected.csv").read_text()
    docs("import", "rows.rejected.csv", code=1)
    assert stored(docs) == STORED[:1]


def test_a_row_with_a_corrected_key_is_imported(docs):
    docs("import", file(json.dumps({"metadata": {}, "tuples": [{**ANN, "x": 1}]})), code=1)
    docs("import", file(Path("rows.rejected.csv").read_text().replace('""x""', '""_note""'), "again.csv"))
    assert stored(docs) == STORED[:1]


def test_an_unknown_key_in_a_row_of_a_page_is_a_column(docs):
    page = file(json.dumps({"tuples": [MISSPELT]}))
    assert "unused column 'subject_relaton'" in docs("import", page, code=2).stderr
    docs("import", page, "--ignore-column=subject_relaton")
    assert stored(docs) == ["doc:1#owner@user:ben"]
