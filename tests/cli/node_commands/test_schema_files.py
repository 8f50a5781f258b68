"""A folder or a list of files, wherever a command takes a schema."""

import re
from pathlib import Path

import pytest

from ringward.tools.transfer.files.reading import FileOptions
from ringward.tools.transfer.opening import open_source

CORE = "entity user {}\nentity org {\n  relation member @user\n}\n"
BANS = "extend entity org {\n  relation banned @user\n  permission view = member not banned\n}\n"
TESTS = """schema: %s
relationships: ["org:a#member@user:ann", "org:a#banned@user:ann"]
scenarios: [{checks: [{entity: "org:a", subject: "user:ann", assertions: {view: false}}]}]
"""
FILES = "schema/trust/bans.PERM", "schema/core.perm"


@pytest.fixture(autouse=True)
def _repository(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("schema/trust").mkdir(parents=True)
    Path("schema/trust/loop").symlink_to("..")
    Path(FILES[0]).write_text(BANS, "utf-16", newline="\r\n")
    for name in (FILES[1], "schema/.#core.perm", "schema/core.perm~"):
        Path(name).write_text(CORE)
    Path("test.yaml").write_text(TESTS % "schema")


def test_a_folder_its_files_and_a_validation_file_give_the_same_text(ringward, run):
    version = ringward("schema", "write", "schema").stdout
    Path("list.yaml").write_text(TESTS % list(FILES))
    for sources in (FILES, ["test.yaml"], ["list.yaml"], [str(Path("schema").absolute()), FILES[1]]):
        assert ringward("schema", "write", *sources, "--skip-unchanged").stdout == version
        assert "banned" in run("ast", *sources).stdout
    assert "// from trust/bans.PERM" in ringward("schema", "read").stdout
    assert run("validate", "test.yaml", "list.yaml").exit_code == run("coverage", "test.yaml").exit_code == 0


def test_an_import_writes_the_composed_schema(ringward):
    ringward("import", "test.yaml", "--schema", "write")
    assert "nothing changes" in ringward("schema", "diff", "schema").stdout


@pytest.mark.parametrize("mistake", ["baned", "+"])
def test_every_command_names_the_file_of_an_error(ringward, run, mistake):
    Path(FILES[0]).write_text(BANS.replace("not banned", f"not {mistake}"))
    results = [
        *(ringward("schema", command, "schema", code=2) for command in ("write", "diff")),
        ringward("import", "test.yaml", "--schema", "write", code=2),
        ringward("replay", "-", "--schema", FILES[0], "--schema", FILES[1], code=2),
        *(run(command, "test.yaml") for command in ("validate", "coverage", "ast")),
        run("schema", "types", "schema", "--language", "go"),
    ]
    for result in results:
        assert result.exit_code
        assert f"{FILES[0]}: the schema is not valid\n3:32: " in result.stderr


@pytest.mark.parametrize("source", ["schema", FILES[1]])
def test_every_command_reports_all_errors(ringward, run, source):
    Path(FILES[1]).write_text(CORE.replace("@user", "@usr\n  action a = member\n  or b\n  action c = member +"))
    Path("test.yaml").write_text(TESTS % source)
    writes = [], ["--dry-run"], ["--fail-on-gain"]
    results = [
        *(ringward("schema", "write", source, *options, code=2) for options in writes),
        ringward("schema", "diff", source, code=2),
        ringward("import", "test.yaml", "--schema", "write", code=2),
        ringward("replay", "-", "--schema", source, code=2),
        *(run(command, "test.yaml") for command in ("validate", "coverage", "ast")),
        run("schema", "types", source, "--language", "go"),
    ]
    for result in results:
        assert "3:20: entity `usr` is not defined" in result.stderr
    for result in (*results, run("schema", "format", source)):
        assert re.findall(r"^([56]):\d+: ", result.stderr, re.MULTILINE) == ["5", "6"]


def test_a_schema_inside_a_validation_file_has_the_lines_of_that_file(run):
    text = "# tests\nschema: |\n  entity user {\n    relation a @user\n    permission p = a or a and %s\n  }\n"
    for operand, says in (("a", "(at test.yaml:5)"), ("b", "\n  at test.yaml:5")):
        Path("test.yaml").write_text(text % operand)
        assert says in run("validate", "test.yaml").stderr


def test_an_incomplete_folder_is_refused(ringward):
    Path("empty").mkdir()
    assert "empty: this folder has no .perm file" in ringward("schema", "write", "schema", "empty", code=2).stderr
    Path("schema/billing").symlink_to("gone")
    assert "schema/billing: cannot read" in ringward("schema", "write", "schema", code=2).stderr


@pytest.mark.parametrize("value", ["[]", '[schema, ""]', "[schema, [a]]", "[schema, /etc]", "[schema, ../other]"])
def test_a_wrong_list_in_a_validation_file_is_refused(run, value):
    Path("test.yaml").write_text(TESTS % value)
    result = run("validate", "test.yaml")
    assert (result.exit_code, "test.yaml:1: schema" in result.stderr) == (2, True)


def test_the_schema_files_are_among_those_that_decide_whether_an_import_resumes():
    source = open_source("test.yaml", FileOptions(), lambda *_: None)
    assert {each.place for each in source.files} == {"test.yaml", *FILES}
