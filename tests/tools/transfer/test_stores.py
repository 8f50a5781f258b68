"""Stores of SpiceDB and OpenFGA import whole, and `ringward validate` runs their assertions."""

from __future__ import annotations

from pathlib import Path
from uuid import uuid4

import pytest

from tests.tools.transfer.input_files import empty, file, stored

__all__ = ("empty",)

SPICEDB = """
schema: |
  definition lab/person {}
  definition lab/crew {
    relation chief: lab/person
    relation hand: lab/person
    permission staff = chief + hand
  }
  definition lab/s3 {
    relation keeper: lab/person | lab/crew
    relation guest: lab/person:* | lab/crew#staff
    relation barred: lab/person
    permission action = (guest + keeper->chief) - barred
    permission melt = nil
    permission open = guest - keeper->chief
  }
relationships: |
  lab/crew:night#chief@lab/person:ida
  lab/crew:night#hand@lab/person:josé
  lab/s3:a#guest@lab/crew:night#staff
  lab/s3:b#guest@lab/person:*
  lab/s3:b#barred@lab/person:eve
  lab/s3:b#keeper@lab/crew:night
  lab/s3:b#keeper@lab/person:bo
assertions:
  assertTrue: ["lab/s3:a#action@lab/person:josé", "lab/s3:b#open@lab/person:bo"]
  assertFalse: ["lab/s3:b#action@lab/person:eve", "lab/s3:a#melt@lab/person:ida", "lab/s3:b#open@lab/person:ida"]
validation:
  lab/s3:a#action:
    - "[lab/crew:night#staff] is <lab/s3:a#guest>"
    - "[lab/person:ida] is <lab/crew:night#chief>"
    - "[lab/person:josé] is <lab/crew:night#hand>"
  lab/s3:b#action:
    - "[lab/person:* - {lab/person:eve}] is <lab/s3:b#guest>"
  lab/s3:a#melt: []
"""

OPENFGA = """
model: |
  model
    schema 1.1
  type user
  type work-group
    relations
      define 2nd: [user]
      define is-in: [user] or 2nd
  type map
    relations
      define can.see: [user:*, work-group#is-in]
tuples:
  - {user: "user:ann", relation: is-in, object: "work-group:g"}
  - {user: "work-group:g#is-in", relation: can.see, object: "map:1"}
  - {user: "user:*", relation: can.see, object: "map:2"}
tests:
  - name: with a deputy
    tuples: [{user: "user:bo", relation: 2nd, object: "work-group:g"}]
    check: [{users: ["user:ann", "user:bo"], object: "map:1", assertions: {can.see: true}}]
  - check: [{user: "user:bo", object: "map:1", assertions: {can.see: false}}]
    list_objects: [{user: "user:bo", type: map, assertions: {can.see: ["map:2"]}}]
    list_users:
      - {object: "map:1", user_filter: [{type: user}], assertions: {can.see: {users: ["user:ann"]}}}
      - {object: "map:2", user_filter: [{type: user}], assertions: {can.see: {users: ["user:*"]}}}
"""


@pytest.mark.parametrize("name", ["wildcard", "computed-userset", "hyphen", "arrow-over-two-types", "tuple_files"])
def test_a_store_imports_and_its_assertions_hold(empty, run, name):
    assert " 0 rejected" in empty("import", f"stores/{name}.yaml").stderr
    result = run("validate", f"stores/{name}.yaml")
    assert result.exit_code == 0, result.output
    assert "success: " in result.stdout


@pytest.mark.parametrize(("store", "count"), [(SPICEDB, 13), (OPENFGA, 6)], ids=["spicedb", "openfga"])
def test_every_kind_of_assertion_is_run(run, store, count):
    result = run("validate", "-", stdin=store)
    assert f"SUCCESS: {count} of {count}" in result.stdout, result.output


@pytest.mark.parametrize(
    ("store", "old", "new", "code", "said"),
    [
        ("spicedb", "  lab/s3:b#barred@lab/person:eve\n", "", 1, "fail: lab_person:eve action_ lab_s3:b"),
        ("spicedb", "melt = nil", "melt = guest", 1, "too many: [ida, josé]"),
        ("spicedb", "assertFalse", "assertCaveated", 1, "expected: needs_context"),
        ("spicedb", "a#guest@lab/crew:night#staff", "a#barred@lab/person:*", 2, "-:20: * is a wildcard only"),
        ("openfga", '["map:2"]', "[]", 1, "-:22: tests[1]: user:bo can_see map"),
        ("openfga", "list_objects", "list_object", 2, "unknown key"),
        ("openfga", "relation: 2nd", "relation: _2n", 2, "has no relation '_2n'"),
    ],
)
def test_a_wrong_store_fails(run, store, old, new, code, said):
    result = run("validate", "-", stdin={"spicedb": SPICEDB, "openfga": OPENFGA}[store].replace(old, new))
    assert (result.exit_code, said in result.output) == (code, True), result.output


def test_new_names_are_reported_and_apply_to_later_files(empty):
    said = empty("import", file(OPENFGA, "store.yaml")).stderr
    assert "work-group is work_group, 2nd is _2nd, is-in is is_in, can.see is can_see" in said
    rows = "object,relation,user\nwork-group:g,is-in,user:cy\nmap:3,can.see,user:*\nmap:4,can_see,user:*\n"
    assert "'work-group' is not a valid name here" in empty("import", file(rows), code=1).stderr
    assert "would both be stored as 'can_see'" in Path("rows.rejected.csv").read_text()
    empty("check", "map:1#can_see@user:cy")
    empty("check", "map:3#can_see@user:anybody")


def test_a_name_that_the_model_lacks_is_not_mapped_to_one_that_it_has(empty):
    empty("import", file(OPENFGA.replace("define can.see", "define can_see"), "store.yaml"), code=1)
    assert stored(empty) == ["work_group:g#is_in_direct@user:ann"]


def test_wildcards_are_restored_from_an_export(empty, run, address):
    empty("import", file(SPICEDB, "store.yaml"))
    empty("export", "all.jsonl")
    other = ("--address", address, "--tenant", uuid4().hex)
    result = run("import", "all.jsonl", *other)
    assert result.exit_code == 0, result.output
    assert run("check", "lab_s3:b#action_@lab_person:anybody", *other).exit_code == 0


@pytest.mark.extended
@pytest.mark.parametrize(
    ("store", "named"),
    [
        ("schemaFile: ../named", "definition user {}"),
        ("model_file: ../named", "model\n  schema 1.1\ntype user"),
        ("model: |\n  model\n    schema 1.1\n  type user\ntuple_file: ../named", "[]"),
        ("schema: ../named", "entity user {}"),
    ],
)
def test_import_and_validate_read_a_file_above_the_store_but_not_above_the_working_folder(
    empty, run, monkeypatch, store, named
):
    file(named, "named")
    empty("import", file(store, "stores/a.yaml"))
    assert run("validate", "stores/a.yaml").exit_code == 0
    monkeypatch.chdir("stores")
    problem = f"'../named' is outside the working folder; run the command in {Path.cwd().parent}"
    assert problem in empty("import", "a.yaml", code=2).stderr
    assert problem in run("validate", "a.yaml").stderr
