"""Relationships with conditions are imported as grants, and answer as in SpiceDB and OpenFGA."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from textwrap import indent
from uuid import uuid4

import pytest

from ringward.schema.compiler import compile_schema
from ringward.tools.transfer.files.reading import FileOptions
from ringward.tools.transfer.foreign.spicedb import translate_spicedb
from ringward.tools.transfer.opening import open_source
from ringward.tools.transfer.source import Rejected
from tests.support.commands import Run
from tests.support.programs import node
from tests.tools.transfer.input_files import empty, file, stored

__all__ = ("empty",)

SCHEMA = """
use expiration
definition person {}
definition crew { relation hand: person }
definition van {
  relation crew: crew with below
  relation driver: person | person with below and expiration | person with dry
    | person:* with dry | crew#hand with below
  relation barred: person with below
  permission drive = driver + crew->hand - barred
}
caveat below(kg int, most int) { kg <= most }
caveat dry(rain bool) { !rain }
"""
KIM = "van:a#driver@person:kim"
LIMITED = KIM + '[below:{"most":9}]'
TUPLE = {"object": "van:a", "relation": "driver", "user": "person:kim"}
HEADER = "object,relation,user,condition_name,condition_context\n"

SPICEDB = """
relationships: |
  crew:c#hand@person:kim
  van:a#crew@crew:c[below:{"most":9}]
  van:b#driver@crew:c#hand[below:{"most":9}][expiration:2099-01-01T00:00:00Z]
  van:c#driver@person:*[dry]
  van:c#barred@person:kim[below:{"most":9}]
  van:d#driver@person:kim[dry][expiration:2020-01-01T00:00:00Z]
assertions:
  assertTrue:
    - 'van:a#drive@person:kim with {"kg": 9}'
    - 'van:b#drive@person:kim with {"kg": 9}'
    - 'van:c#drive@person:lee with {"rain": false}'
    - 'van:c#drive@person:kim with {"rain": false, "kg": 10}'
  assertFalse:
    - 'van:a#drive@person:kim with {"kg": 10, "most": 99}'
    - 'van:b#drive@person:lee'
    - 'van:d#drive@person:kim with {"rain": false}'
  assertCaveated:
    - 'van:c#drive@person:lee'
    - 'van:c#drive@person:kim with {"rain": false}'
validation:
  van:a#drive: ["[person:kim[...]] is <crew:c#hand>"]
"""
OPENFGA = """
model: |
  model
    schema 1.1
  type person
  type van
    relations
      define owner: [person]
      define driver: [person with in-land] or owner
  condition in-land(land: string, lands: map<bool>) { lands[land] }
tuples:
  - {object: "van:a", relation: driver, user: "person:kim", condition: {name: in-land, context: {lands: {no: true}}}}
tests:
  - tuples:
      - {object: "van:b", relation: driver, user: "person:kim", condition: {name: in-land, context: {land: se}}}
    check:
      - {object: "van:b", user: "person:kim", context: {lands: {se: false}}, assertions: {driver: false}}
    list_objects:
      - {type: van, user: "person:kim", context: {land: no, lands: {se: true}}, assertions: {driver: [van:a, van:b]}}
    list_users:
      - object: van:a
        user_filter: [{type: person}]
        context: {land: no}
        assertions: {driver: {users: [person:kim]}}
"""


@pytest.fixture
def vans(empty: Run) -> Run:
    empty("import", file(SCHEMA, "vans.zed"))
    return empty


def test_stores_answer_their_assertions(run: Run) -> None:
    assert "SUCCESS: 9 of 9" in run("validate", "-", stdin=f"schema: |{indent(SCHEMA, '  ')}{SPICEDB}").output
    assert "SUCCESS: 3 of 3" in run("validate", "-", stdin=OPENFGA).output


@pytest.mark.parametrize(
    "content",
    [
        json.dumps([LIMITED]),
        json.dumps(TUPLE | {"condition": {"name": "below", "context": {"most": 9}}}),
        json.dumps(TUPLE | {"optionalCaveat": {"caveatName": "below", "context": {"most": 9}}}),
        HEADER + 'van:a,driver,person:kim,below,"{""most"": 9}"\n',
    ],
)
def test_every_format_gives_the_same_grant(vans: Run, content: str) -> None:
    vans("import", file(content))
    rows = stored(vans)
    vans("import", file(LIMITED))
    assert stored(vans) == rows
    assert ["kim" in row for row in rows] == [False, True, False]


def test_a_filter_on_the_condition_does_not_drop_it(vans: Run) -> None:
    vans("import", file(HEADER + "van:a,driver,person:kim,dry,\n"), "--where", "condition_name=dry")
    assert len(stored(vans)) == 3


@pytest.mark.slow
def test_a_later_import_replaces_the_relationship(vans: Run) -> None:
    for ending, count, code in [
        ("", 1, 0),
        ('[below:{"kg":5,"most":1}]', 3, 1),
        ('[below:{"kg":5,"most":9}]', 3, 0),
        ('[below:{"most":9}]', 3, 2),
        ('[dry:{"rain":false}]', 3, 0),
        ("[dry]", 3, 2),
        ("", 1, 0),
        ("[below][expiration:2020-01-01T00:00:00Z]", 1, 0),
    ]:
        vans("import", file(KIM + ending))
        assert len(stored(vans)) == count
        vans("check", KIM, code=code)


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (KIM + "[wet]", "takes below or dry"),
        (KIM + '[below:{"mots":9}]', "no parameter 'mots'"),
        (KIM + '[below:{"most":1.5}]', "not a valid int"),
        (KIM + '[below:{"most":}]', "not a JSON object"),
        ("van:a#barred@person:kim", "has no condition"),
        ("van:a#barred@person:*[below]", "is a wildcard only"),
        ("van:a#driver@person:*", "is a wildcard only"),
        ("van:a#driver@crew:c#hand[dry]", "takes below"),
        (HEADER + 'van:a,driver,person:kim,,"{""most"": 9}"\n', "without a name"),
        (HEADER + "van:a,driver,person:kim\n", "ends before the column"),
        (json.dumps(TUPLE | {"condition": {"name": "below", "values": {"most": 9}}}), "name and context"),
        (KIM + " from 2099-01-01T00:00:00Z", "starts later"),
    ],
)
def test_a_wrong_grant_is_rejected_whole(vans: Run, content: str, reason: str) -> None:
    vans("import", file(content), "--allow-rejected-bans", code=1)
    assert reason in Path("rows.rejected.csv").read_text()
    vans("import", "rows.rejected.csv", "--allow-rejected-bans", code=1)
    assert stored(vans) == []


@pytest.mark.parametrize(
    "content",
    [
        json.dumps(TUPLE | {"condition": {"name": "below"}, "context": {"mots": 9}}),
        json.dumps(TUPLE | {"condition": {"name": "below"}, "contxt": {"most": 9}}),
        json.dumps(TUPLE | {"condition_name": "below", "condition_contxt": {"most": 9}}),
        'object,relation,user,caveat,args\nvan:a,driver,person:kim,below,"{""most"": 9}"\n',
        "object,relation,user,caveat,Most\nvan:a,driver,person:kim,below,9\n",
    ],
)
def test_values_in_an_unknown_column_stop_the_import(vans: Run, content: str) -> None:
    assert "unused column" in vans("import", file(content), code=2).stderr
    assert stored(vans) == []


def test_a_rejected_row_keeps_its_condition(vans: Run) -> None:
    vans("import", file(f"{KIM}\n{LIMITED}\n"), code=1)
    assert stored(vans) == [KIM]
    vans("import", "rows.rejected.csv")
    assert len(stored(vans)) == 3


def test_a_resumed_import_knows_the_earlier_rows(tmp_path: Path) -> None:
    source = open_source(file(f"{LIMITED}\n{KIM}\n", str(tmp_path / "rows")), FileOptions(), lambda *_: None)
    source.use_schema(compile_schema(translate_spicedb(SCHEMA, "").text))
    assert [type(item) for row in source.rows(1) for item in row.items] == [Rejected]


@pytest.mark.slow
def test_a_refused_batch_is_split_only_between_grants(run: Run, tmp_path: Path) -> None:
    rows = "".join(f"van:{number}#barred@person:kim[below]\n" for number in range(7)) + LIMITED
    with node(tmp_path, "--database-max-data-per-write", "4") as (_, address):
        run("import", "-", "--address", address, stdin=SCHEMA)
        assert "7 written, 1 rejected" in run("import", file(rows, str(tmp_path / "r")), "--address", address).stderr
        assert len(run("data", "read", "--address", address).stdout.splitlines()) == 7 * 3


def test_an_export_restores_grants(vans: Run, run: Run, address: str) -> None:
    vans("import", file(LIMITED + "[expiration:2099-01-01T00:00:00Z]"))
    copy = ("--address", address, "--tenant", uuid4().hex)
    assert run("import", file(vans("export", "-").stdout), *copy).exit_code == 0
    assert sorted(run("data", "read", *copy).stdout.splitlines()) == stored(vans)


def test_an_export_warns_that_it_replaces_no_form(vans: Run) -> None:
    assert "keeps both forms" in vans("import", file(vans("export", "-").stdout)).stderr


def test_ignored_columns_may_accompany_a_condition(vans: Run) -> None:
    row = TUPLE | {"condition_name": "below", "kg": 1}
    vans("import", file(json.dumps(row)), "--ignore-column", "kg")
    assert len(stored(vans)) == 3


@pytest.mark.slow
@pytest.mark.parametrize("live", [KIM, LIMITED])
@pytest.mark.parametrize("ended", [KIM, LIMITED])
def test_an_ended_row_does_not_affect_a_live_one(vans: Run, run: Run, live: str, ended: str) -> None:
    ended += "[expiration:2020-01-01T00:00:00Z]"
    rows = f"{ended}\n{live}\n{ended}\n"
    assert "1 written, 0 rejected, 2 skipped" in vans("import", file(rows)).stderr
    vans("check", KIM, "--data", '{"kg": 1}')
    store = {"schema": SCHEMA, "relationships": rows}
    text = "".join(f"{key}: |\n{indent(value, '  ')}" for key, value in store.items())
    text += f"assertions: {{assertTrue: ['{KIM} with {json.dumps({'kg': 1})}']}}"
    assert "SUCCESS: 1 of 1" in run("validate", "-", stdin=text).output


@pytest.mark.slow
def test_a_grant_replaces_a_plain_row_that_only_an_earlier_model_admits(vans: Run) -> None:
    vans("import", file(KIM))
    vans("import", file(SCHEMA.replace("driver: person |", "driver:")), "--schema", "force")
    vans("import", file(LIMITED))
    assert KIM not in stored(vans)


def test_the_rule_may_precede_the_holder(empty: Run) -> None:
    text = translate_spicedb(SCHEMA, "").text
    assert "holder and below(stored)" in text
    empty("schema", "write", file(text.replace("holder and below(stored)", "below(stored) and holder")))
    empty("import", file(LIMITED))
    assert len(stored(empty)) == 3


@pytest.mark.slow
@pytest.mark.parametrize("model", [SCHEMA, f"schema: |{indent(SCHEMA, '  ')}{SPICEDB}", OPENFGA])
def test_schema_diff_translates_a_model(empty: Run, model: str) -> None:
    assert "+ entity van" in empty("schema", "diff", file(model)).stdout
    assert "ringward import" in empty("schema", "write", file(model), code=2).stderr
    empty("import", file(model))
    assert "nothing changes" in empty("schema", "diff", file(model)).stdout


def test_a_schema_may_quote_a_model_in_a_comment(empty: Run) -> None:
    empty("schema", "write", file("/* was:\n  definition a { relation b: a }\n*/\nentity a {}"))


@pytest.mark.parametrize(
    ("template", "code"),
    [
        ("van:a#driver@person:{u}", 2),
        ("van:a#barred@{u}", 2),
        ("van:a#driver@van_driver_with_dry:{u}#holds", 2),
        ("van:a#barred@van_barred_with_below:{u}#holds", 0),
    ],
)
def test_reconcile_keeps_conditions(vans: Run, template: str, code: int) -> None:
    vans("import", file(LIMITED))
    before = set(stored(vans))
    with closing(sqlite3.connect("app.db")) as database:
        database.executescript("CREATE TABLE t (u); INSERT INTO t VALUES ('kim')")
    options = ("--query", "SELECT u FROM t", "--row", template, "--settle", "0s", "--repair")
    assert ("takes conditions" in vans("reconcile", "app.db", *options, code=code).stderr) == bool(code)
    assert before <= set(stored(vans))


@pytest.mark.parametrize(
    ("content", "warns"),
    [
        ("object,relation,user,condition_name\nvan:a,driver,person:kim,below\n", True),
        ("object,relation,user,caveat\nvan:a,driver,person:kim,below\n", True),
        (json.dumps(TUPLE | {"condition": "below"}), True),
        ("object,relation,user,condition_name\nvan:a,driver,person:kim,\n", False),
        (HEADER + "van:a,driver,person:kim,below,\n", False),
        (json.dumps({"writes": {"tuple_keys": [TUPLE | {"condition": {"name": "below"}}]}}), False),
        (KIM + "[below]", False),
    ],
)
def test_a_condition_without_a_place_for_its_values_is_a_warning(vans: Run, content: str, warns: bool) -> None:
    assert ("'below' but no column for its values" in vans("import", file(content)).stderr) == warns
