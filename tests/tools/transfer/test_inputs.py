"""Imports awkward files into a real node: nothing is lost silently, and no access is widened."""

from __future__ import annotations

import csv
import gzip
import json
import os
from pathlib import Path

import pytest
import yaml

from tests.support.commands import Run
from tests.tools.transfer.input_files import INPUTS, empty, file, stored

__all__ = ("empty",)

ANN = "doc:1#viewer@user:ann"
BANNED = "doc:1#banned@user:ann"
HEADER = "entity,relation,subject"
TUPLE = {"user": "user:ann", "relation": "viewer", "object": "doc:1"}
ALLOW = "--allow-rejected-bans"
KETO = (
    "--row={namespace}:{object}#{relation}@user:{subject_id}",
    "--row={namespace}:{object}#{relation}@{subject_set_namespace}:{subject_set_object}#{subject_set_relation}",
)


@pytest.fixture
def tenant(empty: Run) -> Run:
    empty("schema", "write", "schema.perm")
    return empty


def reasons(name: str) -> str:
    with Path(name).with_suffix(".rejected.csv").open(newline="") as rows:
        return "\n".join(row["reason"] for row in csv.DictReader(rows))


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (["plain.csv"], [ANN]),
        (["keto.jsonl", *KETO], [BANNED, ANN]),
        (["subject-relation.csv"], ["doc:1#viewer@team:a#member"]),
        (["pg-array.csv"], ["doc:1$tags|string[]:New York,Rome"]),
        (["decimal-comma.csv"], ["doc:1$price|double:12.5"]),
        (["list.json"], [ANN]),
        (["relationships-alone.yaml", "--schema=keep"], [ANN]),
        (["expired.csv", "--ignore-column=expiration"], [ANN]),
        (["stores/tuple_files.yaml", "--schema=keep"], [BANNED, ANN]),
    ],
)
def test_files_import_without_warnings(tenant: Run, words: list[str], expected: list[str]) -> None:
    assert "warning" not in tenant("import", *words).stderr
    assert stored(tenant) == expected


@pytest.mark.parametrize(
    ("name", "reason", "expected"),
    [
        ("wildcard.csv", "is a wildcard only", [ANN]),
        ("expired.csv", "has a time limit", []),
        ("caveat.jsonl", "has a condition", []),
        ("extra-cell.csv", "more cells than columns", []),
    ],
)
def test_restricted_rows_stay_rejected(tenant: Run, name: str, reason: str, expected: list[str]) -> None:
    for each in (name, str(Path(name).with_suffix(".rejected.csv"))):
        tenant("import", each, ALLOW, code=1)
        assert reason in reasons(each)
        assert stored(tenant) == expected


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (f"{HEADER},relation\ndoc:1,viewer,user:ann,banned\n", "two different values"),
        (f"{HEADER},\ndoc:1,viewer,user:cn=ann,ou=sales\n", "more cells"),
        (f"{HEADER},subject_relation\ndoc:1,viewer,team:a#member,lead\n", "second relation"),
        (f"doc:1,banned,user:ann\n{HEADER}\n", "above the header"),
        (f"{HEADER}\ndoc:1.2E+11,viewer,user:ann\n", "shortened"),
        ("entity;attribute;value\ndoc:1;price;1,234\n", "kind double"),
        ("entity,attribute,value\ndoc:1,price,NaN\n", "has NaN"),
        ("entity;attribute;value\ndoc:1;tags;{a,NULL}\n", "without NULL"),
        ('{"user":"user:ann","relation":"banned","relation":"viewer","object":"doc:1"}', "two different values"),
        (json.dumps({"tuples": [{"key": TUPLE | {"condition": {"name": "x"}}}]}), "condition"),
        (yaml.dump({"tuples": [TUPLE | {"expires": "soon"}]}), "time limit"),
        (f"relationships:\n- {ANN}[on_duty][expiration:2020-01-01T00:00:00Z]\n", "has a condition"),
    ],
)
def test_no_restriction_is_dropped(tenant: Run, content: str, reason: str) -> None:
    tenant("import", file(content), ALLOW, code=1)
    assert reason in reasons("rows")
    assert stored(tenant) == []


@pytest.mark.parametrize(
    ("row", "column"),
    [
        (TUPLE | {"user": {"type": "user", "id": "ann", "expiresAt": 1}}, "user_expiresAt"),
        (TUPLE | {"user": "team:a", "userRelation": "member"}, "userRelation"),
    ],
)
def test_an_unknown_key_stops_the_import(tenant: Run, row: dict[str, object], column: str) -> None:
    assert f"unused column {column!r}" in tenant("import", file(json.dumps(row)), code=2).stderr


def test_a_row_is_rejected_if_an_empty_cell_would_lose_another(tenant: Run) -> None:
    templates = ("--row=doc:1#viewer@user:{a}", "--row=doc:1#banned@{b}:{c}")
    assert "column 'c' would be lost" in tenant("import", file("a,b,c\nann,,bob\n"), *templates, code=2).stderr
    assert stored(tenant) == []


def test_literal_ids_keep_a_star_except_in_a_ban(tenant: Run) -> None:
    tenant("import", file("doc:1#viewer@user:*"), "--literal-ids")
    assert "would ban nobody" in tenant("import", "wildcard.csv", "--literal-ids", code=2).stderr
    assert stored(tenant) == ["doc:1#viewer@user:*"]


def test_unmatched_rows_are_rejected_or_skipped_on_request(tenant: Run) -> None:
    assert "2 read, 1 written, 1 rejected, 0 skipped" in tenant("import", "keto.jsonl", KETO[0], ALLOW, code=1).stderr
    assert "0 rejected, 1 skipped" in tenant("import", "keto.jsonl", KETO[0], "--skip-unmatched").stderr


@pytest.mark.parametrize(
    ("content", "words", "warning"),
    [
        ((INPUTS / "float-ids.csv").read_text(), [], "decimal point"),
        ("", [], "is empty"),
        ("[]", [], "is empty"),
        (f"{HEADER}\n", [], "is empty"),
        (f"{HEADER}\ndoc:1,viewer,user:NaN\n", [], "missing value"),
        ("id,price\n1,2\nTotal,2\n", ["--row=doc:{id}$price|{price}"], "looks like a total"),
        ("1,ann\n2,bob\n", ["--row=doc:{1}#viewer@user:{2}"], "taken as the header"),
        (json.dumps({"tuples": [TUPLE], "continuation_token": "x"}, indent=1), [], "next page"),
        (yaml.dump({"tuples": [TUPLE], "bans": ["x"]}), [], "bans: unknown key"),
    ],
)
def test_suspect_input_gives_a_warning(tenant: Run, content: str, words: list[str], warning: str) -> None:
    assert warning in tenant("import", file(content), *words).stderr


@pytest.mark.parametrize("count", [99, 100, 101])
def test_exactly_100_tuples_give_a_warning(tenant: Run, count: int) -> None:
    store = yaml.dump({"tuples": [TUPLE | {"object": f"doc:{number}"} for number in range(count)]})
    assert ("--max-tuples" in tenant("import", file(store)).stderr) == (count == 100)


@pytest.mark.parametrize("name", ["plain.csv", "list.json", "relationships-alone.yaml"])
@pytest.mark.parametrize("is_packed", [False, True])
def test_pipes_are_read(tenant: Run, name: str, is_packed: bool) -> None:
    content = Path(name).read_bytes()
    reading, writing = os.pipe()
    with os.fdopen(writing, "wb") as pipe:
        pipe.write(gzip.compress(content) if is_packed else content)
    with os.fdopen(reading):
        tenant("import", f"/dev/fd/{reading}")
    assert stored(tenant) == [ANN]


def test_cut_files_fail(tenant: Run) -> None:
    assert "it is not whole" in tenant("import", "cut-export.jsonl", code=2).stderr
    for cut in (1, 5):
        assert "is the file whole?" in tenant("import", file(json.dumps([TUPLE])[:-cut]), code=2).stderr


@pytest.mark.parametrize(
    ("source", "rejected"),
    [
        ("plain.csv", "plain.csv"),
        ("plain.csv", "stores/../plain.csv"),
        ("-", "plain.csv"),
        ("plain.csv", "schema.perm"),
        ("stores/tuple_file.yaml", "stores/bans.yaml"),
    ],
)
def test_rejected_rows_replace_no_other_file(tenant: Run, source: str, rejected: str) -> None:
    before = Path(rejected).read_text()
    assert "another --rejected" in tenant("import", source, "--rejected", rejected, stdin=before, code=2).stderr
    assert Path(rejected).read_text() == before


def test_a_pipe_for_rejected_rows_stays_a_pipe(tenant: Run) -> None:
    os.mkfifo("pipe")
    with os.fdopen(os.open("pipe", os.O_RDONLY | os.O_NONBLOCK)) as pipe:
        tenant("import", "expired.csv", "--rejected=pipe", code=1)
        assert "time limit" in pipe.read()
    assert Path("pipe").is_fifo()


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (json.dumps(TUPLE), []),
        (json.dumps([TUPLE], indent=2), []),
        (yaml.dump([TUPLE]), []),
        (f"relationships: {ANN}", []),
        (f"schema: schema.perm\nrelationships:\n- {ANN}", []),
        (ANN, []),
        ('{"namespace":"doc","object":"1","relation":"viewer","subject_id":"ann"}', KETO),
        ("1;viewer\n", ["--columns=id,reason", "--delimiter=;", "--row=doc:{1}#{reason}@user:ann"]),
    ],
)
def test_corrected_rows_are_imported(tenant: Run, content: str, words: list[str]) -> None:
    tenant("import", file(content.replace("viewer", "viewr")), *words, code=2)
    corrected = Path("rows.rejected.csv").read_text().replace("viewr", "viewer")
    assert "warning" not in tenant("import", file(corrected, "rows.rejected.csv"), *words).stderr
    assert stored(tenant) == [ANN]


@pytest.mark.parametrize(
    ("name", "allowed", "denied"),
    [
        ("tuple_file", BANNED, ANN),
        ("tuple_files", BANNED, ANN),
        ("direct-name-taken", ANN, "doc:1#share@user:ann"),
        ("arrow-over-a-userset", "doc:1#edit@user:ann", "doc:1#edit@user:bob"),
    ],
)
def test_stores_answer_as_their_source(empty: Run, name: str, allowed: str, denied: str) -> None:
    empty("import", f"stores/{name}.yaml")
    empty("check", allowed)
    empty("check", denied, code=1)


def test_a_store_with_an_undefined_condition_is_refused_whole(empty: Run) -> None:
    store = file(Path("stores/wildcard.yaml").read_text().replace("user:*]", "user with on_duty]"), "store.yaml")
    assert ":7: 'on_duty' is not defined" in empty("import", store, code=2).stderr
    assert "has no schema" in empty("import", "plain.csv", code=2).stderr


@pytest.mark.parametrize("name", ["list.json", "plain.csv"])
def test_tuples_may_arrive_after_their_model(empty: Run, name: str) -> None:
    empty("import", file(yaml.safe_load(Path("stores/direct-name-taken.yaml").read_text())["model"], "model.fga"))
    empty("import", name)
    empty("check", ANN)
    empty("check", "doc:1#share@user:ann", code=1)


def test_modules_and_tuple_files_are_followed(empty: Run) -> None:
    file("schema: '1.2'\ncontents: [view.fga, core.fga]", "stores/fga.mod")
    file("module core\ntype user\ntype doc\n relations\n  define banned: [user]", "stores/core.fga")
    file("module doc-view\nextend type doc\n relations\n  define viewer: [user] but not banned", "stores/view.fga")
    store = file("model_file: stores/fga.mod\ntuple_files: [list.json, stores/bans.yaml, extra-cell.csv, expired.csv]")
    assert "4 read, 2 written, 2 rejected" in empty("import", store, ALLOW, code=1).stderr
    assert "2 of expired.csv" in Path("rows.rejected.csv").read_text()
    assert "2 read, 0 written" in empty("import", "rows.rejected.csv", ALLOW, code=1).stderr
    assert stored(empty) == [BANNED, "doc:1#viewer_direct@user:ann"]


@pytest.mark.parametrize(
    ("line", "problem"),
    [("tuple_file: gone.csv", "cannot read"), ("tuple_file: rows", "more than once"), ("tuples_file: x", "unknown")],
)
def test_a_bad_tuple_file_stops_the_import(tenant: Run, line: str, problem: str) -> None:
    assert problem in tenant("import", file(yaml.dump({"tuples": [TUPLE]}) + line), code=2).stderr
    assert stored(tenant) == []


@pytest.mark.parametrize("prefix", ["", "schema: |\n"])
def test_schema_file_is_followed(empty: Run, prefix: str) -> None:
    file(prefix + "  definition user {}\n  definition doc { relation viewer: user; }", "stores/doc")
    empty("import", file(f"schemaFile: ./doc\nrelationships: {ANN}", "stores/zed.yaml"))
    empty("check", ANN)


def test_a_nul_in_a_cell_rejects_only_its_row(tenant: Run) -> None:
    rows = file(f"{HEADER}\ndoc:1,viewer,user:b\0b\ndoc:1,viewer,user:ann\n", "nul.csv")
    report = tenant("import", rows, code=1).stderr
    assert "2 read, 1 written, 1 rejected" in report
    assert "a row has a NUL character" in report
    assert reasons(rows) == r"'b\x00b' has U+0000, which an id cannot have"
    assert stored(tenant) == [ANN]


def test_a_binary_file_is_refused(tenant: Run) -> None:
    assert "not text: line 1 has a NUL" in tenant("import", file("PK\3\4\x14\0\6\0", "a.xlsx"), code=2).stderr
