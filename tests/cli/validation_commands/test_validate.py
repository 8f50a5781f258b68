"""``ringward validate``: what it prints and how it exits."""

from __future__ import annotations

import json
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from click.testing import CliRunner

from ringward.cli.validation_commands.coverage import coverage
from ringward.cli.validation_commands.validate import validate
from tests.support.validation_files import SMALL, run, write
from tests.support.workflow_commands import commands_in

SAMPLE = Path(__file__).parents[3] / "examples" / "drive.yaml"


def test_sample_passes() -> None:
    result = run(SAMPLE)
    assert result.exit_code == 0, result.output
    assert "success: user:ben view document:budget" in result.stdout
    assert "SUCCESS" in result.stdout
    assert "\x1b" not in result.stdout


def test_a_folder_stands_for_its_yaml_files(tmp_path: Path) -> None:
    (tmp_path / "team").mkdir()
    for name, text in {"a.yaml": SMALL, "team/b.YML": SMALL, ".hidden.yaml": "[", "schema.perm": "["}.items():
        (tmp_path / name).write_text(text)
    result = run(tmp_path)
    assert (result.exit_code, result.stdout.count("SUCCESS")) == (0, 2)
    (tmp_path / "a.yaml").write_text(SMALL.replace("view: true", "view: false"))
    result = run(tmp_path)
    assert result.exit_code == 1
    assert result.stdout.endswith(f"1 of 2 files pass\n  fails: {tmp_path / 'a.yaml'}\n")


def test_an_empty_folder_or_an_unreadable_file_is_no_success(tmp_path: Path) -> None:
    result = CliRunner().invoke(validate, [str(tmp_path), str(SAMPLE)])
    assert (result.exit_code, "SUCCESS" in result.stdout) == (2, True)
    assert "this folder has no .yaml or .yml file" in result.stderr
    write(tmp_path, SMALL)
    (tmp_path / "binary.yaml").write_bytes(b"\xff\x00\xfe")
    result = run(tmp_path)
    assert (result.exit_code, f"cannot be used: {tmp_path / 'binary.yaml'}" in result.stdout) == (2, True)
    (tmp_path / "binary.yaml").unlink()
    (tmp_path / "link.yaml").symlink_to("gone")
    assert run(tmp_path).exit_code == 2


def test_failed_assertion_prints_query_expected_and_actual(tmp_path: Path) -> None:
    result = run(write(tmp_path, SMALL.replace("view: true", "view: false")))

    assert result.exit_code == 1
    assert "  checks:\n    fail: user:1 view doc:1\n      expected: denied\n      actual:   allowed\n" in result.stdout
    assert "/f.yaml:15: people: user:1 view doc:1 (failed)" in result.stdout
    assert result.stdout.rstrip().endswith("FAILED: 0 of 1 assertions hold")


def test_a_question_that_cannot_be_answered_fails_with_its_error(tmp_path: Path) -> None:
    result = run(write(tmp_path, SMALL.replace("{view: true}", "{fly: false}")))
    assert result.exit_code == 1
    assert "error:" in result.stdout
    assert "(broken)" in result.stdout


def test_a_schema_may_exceed_the_default_limit_of_a_node(tmp_path: Path) -> None:
    result = run(write(tmp_path, json.dumps({"schema": "entity user {}\n// " + "x" * 2**19})))
    assert result.exit_code == 0, result.output


@pytest.mark.slow
def test_filters_read_all_pages(tmp_path: Path) -> None:
    documents = [str(number) for number in range(2500)]
    relationships = "".join(f"  - doc:{number}#viewer@user:1\n  - doc:1#viewer@user:{number}\n" for number in documents)
    filters = (
        "    entity_filters:\n      - {entity_type: doc, subject: 'user:1', assertions: {view: EXPECTED}}\n"
        "    subject_filters:\n      - {entity: 'doc:1', subject_reference: user, assertions: {view: EXPECTED}}\n"
    )
    text = SMALL.replace("scenarios:", f"{relationships}scenarios:") + filters.replace("EXPECTED", str(documents))
    result = run(write(tmp_path, text))
    assert result.exit_code == 0, result.stdout[-2000:]


def test_failed_filter_lists_missing_and_unexpected_ids(tmp_path: Path) -> None:
    filters = "    entity_filters:\n      - {entity_type: doc, subject: 'user:1', assertions: {view: ['2']}}\n"
    result = run(write(tmp_path, SMALL + filters))

    assert result.exit_code == 1
    told = "  entity_filters:\n    fail: user:1 view doc\n      expected: [2]\n      actual:   [1]\n"
    assert told + "      missing:  [2]\n      too many: [1]\n" in result.stdout
    assert result.stdout.rstrip().endswith("FAILED: 1 of 2 assertions hold")


def test_a_faulty_schema_is_shown_with_a_caret(tmp_path: Path) -> None:
    result = run(write(tmp_path, SMALL.replace("= viewer", "= veiwer")))

    assert result.exit_code == 2
    assert "the schema is not valid" in result.stderr
    assert "permission view = veiwer" in result.stderr
    assert "^" in result.stderr


@pytest.mark.parametrize("relationship", ["doc:1#owner@user:1", "doc:1#viewer@doc:2"])
def test_data_that_does_not_fit_the_schema_makes_the_file_unusable(tmp_path: Path, relationship: str) -> None:
    result = run(write(tmp_path, SMALL.replace("doc:1#viewer@user:1", relationship)))
    assert result.exit_code == 2
    assert result.stderr.startswith(f"error: {tmp_path}/f.yaml:9: relationship {relationship}: ")
    assert result.stdout == ""


def test_schema_file_is_rejected_with_a_hint(tmp_path: Path) -> None:
    path = tmp_path / "s.perm"
    path.write_text(
        "// a long schema\n" + "entity user {}\n" + "rule r_a(n integer) { n > 1 }\n" * 50, encoding="utf-8"
    )
    result = run(path)
    assert result.exit_code == 2
    assert result.stderr == (
        f"error: {path}: this is a schema, not a validation file; `ringward ast {path}` checks it\n"
    )


def test_a_file_may_come_on_standard_input() -> None:
    result = CliRunner().invoke(
        validate, ["-"], input=SMALL.replace("view: true", "view: false"), catch_exceptions=False
    )
    assert result.exit_code == 1
    assert "-:15: people: user:1 view doc:1 (failed)" in result.stdout


def test_tenant_id_is_accepted_and_unknown_keys_warn(tmp_path: Path) -> None:
    result = run(write(tmp_path, f"tenant_id: t7\nvalidation_mode: strict\n{SMALL}"))
    assert result.exit_code == 0, result.output
    assert result.stderr == f"warning: {tmp_path}/f.yaml:2: validation_mode: unknown key, passed over\n"


def test_a_boolean_may_be_written_as_python_prints_it(tmp_path: Path) -> None:
    text = SMALL.replace("permission view = viewer", "attribute open boolean\n    permission view = open")
    result = run(write(tmp_path, text.replace("scenarios:", "attributes:\n  - doc:1$open|boolean:True\nscenarios:")))
    assert result.exit_code == 0, result.output


def test_an_unusable_file_lists_all_its_problems(tmp_path: Path) -> None:
    result = run(write(tmp_path, "schema: 'entity user {}'\nrelatoinships: []\nscenarios: 3\n"))

    assert result.exit_code == 2
    assert "relatoinships: unknown key; did you mean relationships?" in result.stderr
    assert "scenarios: expected a list, got 3" in result.stderr
    assert "Traceback" not in result.output


def test_worst_result_of_several_files_sets_the_exit_code(tmp_path: Path) -> None:
    result = run(SAMPLE, tmp_path / "missing.yaml")
    assert result.exit_code == 2
    assert "SUCCESS" in result.stdout
    assert "No such file" in result.stderr


def test_a_file_larger_than_a_write_is_loaded_whole(tmp_path: Path) -> None:
    more = "".join(f"  - doc:{number}#viewer@user:1\n" for number in range(2500))
    text = SMALL.replace("scenarios:", f"{more}scenarios:").replace("entity: doc:1\n", "entity: doc:2499\n")
    result = run(write(tmp_path, text))
    assert result.exit_code == 0, result.output


@pytest.mark.slow
@pytest.mark.parametrize("name", ["::error::x", "a\n::error::x", "##[error]x", "\x1b]0;x\x07", "a\r::error::x"])
def test_file_names_and_contents_cannot_inject_commands(name: str, tmp_path: Path) -> None:
    """They may come with a pull request, and the output goes to a terminal or to the log of a workflow."""
    folder = tmp_path / name.replace("/", "")
    folder.mkdir()
    texts = (
        SMALL.replace("name: people", f"name: {json.dumps(name)}"),
        SMALL.replace("{view: true}", json.dumps({name: True})),
        SMALL.replace("doc:1#viewer@user:1", json.dumps(name)),
        SMALL.replace("permission view = viewer", f"permission view = nobody // {name}".replace("\n", "\n  ")),
        SMALL.replace("scenarios:", f"{json.dumps(name)}: 1\nscenarios:"),
    )
    for text in texts:
        path = write(folder, text)
        for result in (run(path, path), CliRunner().invoke(coverage, [str(path)])):
            assert commands_in(result.output) == []
            assert not set(result.output) & set("\x1b\x07\r")
            assert not isinstance(result.exception, Exception) or isinstance(result.exception, SystemExit)


MODEL = "model\n  schema 1.1\ntype user\ntype doc\n  relations\n    define owner: [user]\n"
TUPLES = "- {user: 'user:ann', relation: owner, object: 'doc:1'}\n"
CHECK = "check: [{user: 'user:ann', object: 'doc:1', assertions: {owner: true}}]"


@pytest.mark.parametrize(
    ("keys", "rows"),
    [
        (f"tuple_file: data/rows.yaml\ntests: [{{{CHECK}}}]", TUPLES),
        (f"tuple_files: [./data/rows.yaml]\ntests: [{{{CHECK}}}]", f"tuples:\n{TUPLES}"),
        (f"tests: [{{tuple_file: data/rows.yaml, {CHECK}}}]", TUPLES),
        ("tuple_file: data/rows.yaml", ""),
    ],
)
def test_a_tuple_file_in_a_folder_is_not_run(tmp_path: Path, keys: str, rows: str) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "rows.yaml").write_text(rows)
    (tmp_path / "model.fga").write_text(MODEL)
    (tmp_path / "store.fga.yaml").write_text(f"model_file: model.fga\n{keys}")
    result = run(tmp_path)
    assert (result.exit_code, "1 of 1 files pass" in result.stdout) == (0, True), result.output


@pytest.mark.parametrize("text", [TUPLES, "tuple_file: rows.yaml"])
def test_a_tuple_file_that_no_store_names_fails(tmp_path: Path, text: str) -> None:
    (tmp_path / "rows.yaml").write_text(text)
    result = run(tmp_path)
    assert (result.exit_code, "schema is missing" in result.stderr) == (2, True)


@pytest.mark.parametrize(
    ("pipe", "text"),
    [("b.yaml", SMALL), ("rows.csv", "model_file: m.fga\ntuple_file: rows.csv"), ("b.perm", "schema: .")],
)
def test_a_pipe_in_a_folder_is_not_opened(tmp_path: Path, pipe: str, text: str) -> None:
    (tmp_path / "a.yaml").write_text(text)
    os.mkfifo(tmp_path / pipe)
    result = run(tmp_path)
    assert (result.exit_code, f"{pipe}: not a regular file" in result.stderr) == (2, True)


def test_a_pipe_that_is_an_argument_is_read(tmp_path: Path) -> None:
    os.mkfifo(pipe := tmp_path / "a.yaml")
    with ThreadPoolExecutor() as pool:
        pool.submit(pipe.write_text, SMALL)
        assert run(pipe).exit_code == 0


@pytest.mark.parametrize(
    ("schema", "cause"),
    [
        ("entity doc {\n  rule open(n integer) {\n    n > 1\n  }\n}", "a rule cannot be inside an entity"),
        ("entity doc { rule open(n integer) { n > 1 } }", "a rule cannot be inside an entity"),
        ("```perm\nentity doc {}\n```", "remove the Markdown fence"),
    ],
)
def test_a_schema_error_names_its_likely_cause(tmp_path: Path, schema: str, cause: str) -> None:
    assert cause in run(write(tmp_path, f"schema: {json.dumps(schema)}")).stderr


def test_a_store_may_have_carriage_returns_for_line_ends(tmp_path: Path) -> None:
    text = f"name: docs\nmodel: {json.dumps(MODEL)}\ntuples:\n{TUPLES}tests: [{{{CHECK}}}]"
    assert "1 of 1 assertions hold" in run(write(tmp_path, text.replace("\n", "\r"))).stdout
