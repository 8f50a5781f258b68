"""An option or a key that has no effect gives a warning, and a file that cannot be read is refused with the cause."""

from __future__ import annotations

import json
import os
from hashlib import sha256
from pathlib import Path

import pytest

from tests.tools.transfer.input_files import empty, file

__all__ = ("empty",)

SCHEMA = "entity user {}\nentity doc {\n  relation owner @user\n  attribute public boolean\n}\n"
MODEL = "model\n  schema 1.1\ntype user\ntype doc\n  relations\n    define owner: [user]\n"
ZED = "definition user {} definition doc { relation owner: user }"
ROW = '{"entity": "doc:1", "relation": "owner", "subject": "user:ann"}'
TABLE = "entity,relation,subject\ndoc:1,owner,user:ann\n"
NATIVE = f"schema: {json.dumps(SCHEMA)}\nrelationships: [doc:1#owner@user:ann]\n"


@pytest.fixture
def docs(empty):
    empty("import", file(SCHEMA, "a.perm"))
    return empty


@pytest.mark.parametrize(
    ("text", "options", "warning"),
    [
        (ROW, "--delimiter ;", "--delimiter has no effect"),
        (ROW, "--columns a,b", "--columns has no effect"),
        (ROW, "--end-column leaves", "--end-column names the column 'leaves', which no row has"),
        (ROW, "--row {entity}#{relation}@{subject} --row {entity}#owner@user:{typo}", "--row names the column 'typo'"),
        (TABLE, "--ignore-column note", "--ignore-column names the column 'note'"),
        (TABLE, "--end-inclusive", "--end-inclusive has no effect"),
        (TABLE, "--time-zone UTC", "--time-zone has no effect"),
        (TABLE, "--schema write", "--schema write has no effect"),
        (NATIVE, "--row doc:{id}#owner@user:{owner}", "--row has no effect"),
        (NATIVE, "--end-column leaves", "--end-column has no effect"),
        (SCHEMA, "--skip-unmatched", "--skip-unmatched has no effect"),
    ],
)
def test_an_option_without_an_effect_gives_a_warning(docs, text, options, warning):
    assert warning in docs("import", file(text, "rows.yaml" if text is NATIVE else "rows"), *options.split()).stderr


def test_options_with_an_effect_give_no_warning(docs):
    file("1;ann;01/02/2099;x\n", "rows.csv")
    options = "--columns id,who,leaves,note --delimiter ; --row doc:{1}#owner@user:{who} --ignore-column Note"
    times = "--end-column leaves --end-inclusive --date-format %d/%m/%Y --time-zone UTC"
    assert "warning" not in docs("import", "rows.csv", *options.split(), *times.split()).stderr


def test_an_export_warns_of_options_and_unknown_keys(docs):
    docs("export", "out.jsonl")
    header, schema, trailer = Path("out.jsonl").read_text().splitlines(keepends=True)
    content = header.replace('"gaps"', '"later": 1, "gaps"') + schema
    file(content + json.dumps(json.loads(trailer) | {"sha256": sha256(content.encode()).hexdigest()}), "out.jsonl")
    shown = docs("import", "out.jsonl", "--end-column", "leaves", "--literal-ids").stderr
    for warning in ("unknown key 'later'", "--end-column has no effect", "--literal-ids has no effect"):
        assert warning in shown
    assert "unknown key 'later'" in docs("compare", "out.jsonl").stderr


@pytest.mark.parametrize("command", ["import", "schema write"])
def test_a_file_that_names_another_tenant_gives_a_warning(run, address, tmp_path, monkeypatch, command):
    monkeypatch.setenv("RINGWARD_TENANT", tmp_path.name)
    (tmp_path / "a.yaml").write_text(f"tenant_id: acme\n{NATIVE}")
    words = (*command.split(), str(tmp_path / "a.yaml"), "--address", address)
    assert "names the tenant 'acme'" in run(*words).stderr
    assert "names the tenant" not in run(*words, "--tenant", tmp_path.name).stderr


def test_a_folder_of_exports_names_other_files_and_refuses_a_pipe(docs):
    docs("export", "backup/a.jsonl")
    file(ROW, "backup/seed.json")
    assert "only exports are read from a folder: seed.json" in docs("import", "backup").stderr
    os.mkfifo("backup/b.jsonl")
    for command in ("import", "compare"):
        assert "b.jsonl: not a regular file" in docs(command, "backup", code=2).stderr


@pytest.mark.parametrize(
    ("files", "warning"),
    [
        ({"a.yaml": "schemaFile: b.yaml", "b.yaml": f"schema: '{ZED}'\nassertions: {{}}"}, "assertions is not read"),
        (
            {
                "a.yaml": "model_file: fga.mod",
                "fga.mod": "schema: '1.2'\ncontents: [core.fga]\ncontent: [more.fga]",
                "core.fga": "module core\ntype user",
            },
            "content is not read",
        ),
        (
            {
                "a.yaml": "model_file: m.fga\ntuple_file: b.json",
                "m.fga": MODEL,
                "b.json": json.dumps({"schema": SCHEMA}),
            },
            "the schema in b.json is not read",
        ),
        ({"a.yaml": "model_file: m.fga\n'scenarios': [{}]", "m.fga": MODEL}, "scenarios do not run"),
        (
            {
                "a.yaml": f"schema: |\n  {ZED}\nrelationships: doc:1#owner@user:ann\n"
                "validation: {'doc:1#owner': ['[user:ann] is <doc:2#owner>']}"
            },
            "but not their paths",
        ),
        (
            {"a.yaml": f"{NATIVE}attributes:\n- doc:1$public|boolean:false\n- doc:1$public|boolean:true"},
            "a.yaml:4: doc:1$public|boolean:false has no effect: a.yaml:5 sets another value",
        ),
    ],
)
def test_a_key_without_an_effect_gives_a_warning(run, tmp_path, monkeypatch, files, warning):
    monkeypatch.chdir(tmp_path)
    for name, text in files.items():
        file(text, name)
    result = run("validate", "a.yaml")
    assert (result.exit_code, warning in result.stderr) == (0, True), result.output


@pytest.mark.parametrize("command", ["import", "validate", "coverage", "schema write", "compare"])
@pytest.mark.parametrize(
    ("before", "after", "cause"),
    [("// seed\n", "", "a comment"), ("/* a\n b */ ", "", "a comment"), ("```json\n", "\n```", "a Markdown fence")],
)
def test_json_in_a_comment_or_fence_is_refused_with_the_cause(run, address, tmp_path, command, before, after, cause):
    (tmp_path / "a.json").write_text(before + json.dumps({"schema": SCHEMA}, indent=2) + after)
    at = () if command in ("validate", "coverage") else ("--address", address)
    result = run(*command.split(), str(tmp_path / "a.json"), *at)
    assert (result.exit_code, f"begins with {cause}" in result.stderr) == (2, True), result.output


@pytest.mark.parametrize(
    "text", [f"# seed\n{ROW}", f"[\n// ann\n{ROW}]", '// model\n{"type_definitions": [{"type": "user"}]}']
)
def test_a_comment_in_json_is_named(docs, text):
    assert "JSON cannot have comments" in docs("import", file(text), code=2).stderr


@pytest.mark.parametrize("command", ["import", "validate", "coverage", "schema write", "schema diff"])
@pytest.mark.parametrize("name", ["a.perm", "a.fga", "a.zed"])
def test_an_empty_schema_file_is_named(empty, run, command, name):
    file("\n", name)
    result = run(command, name) if command in ("validate", "coverage") else empty(*command.split(), name, code=2)
    assert "is empty" in result.stderr


def test_a_schema_of_comments_is_not_taken_for_a_table(empty):
    assert "the schema has no entity" in empty("import", file("// to do\n", "a.perm"), code=2).stderr
