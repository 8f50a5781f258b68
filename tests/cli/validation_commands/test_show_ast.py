"""``ringward ast``: compiled schemas as JSON."""

from __future__ import annotations

import json
from itertools import product
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from ringward.cli.validation_commands.show_ast import show_ast

SCHEMA = """
entity user {}
entity clinic { relation nurse @user }
entity chart {
  relation patient @user
  relation clinic @clinic
  attribute released boolean
  attribute age integer
  permission open = (patient or clinic.nurse) and released
  action share = patient not minor(age)
}
rule minor(age integer) { age < 18 }
"""


def ast_of(folder: Path, text: str, *options: str) -> str:
    path = folder / "schema"
    path.write_text(text, encoding="utf-8")
    result = CliRunner().invoke(show_ast, [str(path), *options], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


def leaf(relation: str) -> dict[str, Any]:
    return {"leaf": {"computedUserSet": {"relation": relation}}}


def test_a_schema_is_printed_as_its_definition(tmp_path: Path) -> None:
    schema = json.loads(ast_of(tmp_path, SCHEMA))
    chart = schema["entityDefinitions"]["chart"]

    assert schema["references"]["minor"] == "REFERENCE_RULE"
    assert chart["name"] == "chart"
    assert chart["relations"]["patient"] == {"name": "patient", "relationReferences": [{"type": "user"}]}
    arrow = {"tupleToUserSet": {"tupleSet": {"relation": "clinic"}, "computed": {"relation": "nurse"}}}
    assert chart["permissions"]["open"]["child"] == {
        "rewrite": {
            "rewriteOperation": "OPERATION_INTERSECTION",
            "children": [
                {"rewrite": {"rewriteOperation": "OPERATION_UNION", "children": [leaf("patient"), {"leaf": arrow}]}},
                {"leaf": {"computedAttribute": {"name": "released"}}},
            ],
        }
    }
    assert chart["permissions"]["share"]["child"]["rewrite"]["rewriteOperation"] == "OPERATION_EXCLUSION"
    call = chart["permissions"]["share"]["child"]["rewrite"]["children"][1]["leaf"]["call"]
    assert call == {"ruleName": "minor", "arguments": [{"computedAttribute": {"name": "age"}}]}
    assert chart["attributes"]["age"] == {"name": "age", "type": "ATTRIBUTE_TYPE_INTEGER"}
    assert chart["references"]["open"] == "REFERENCE_PERMISSION"
    assert schema["ruleDefinitions"]["minor"]["arguments"] == {"age": "ATTRIBUTE_TYPE_INTEGER"}


def test_a_validation_file_is_read_for_its_schema(tmp_path: Path) -> None:
    (tmp_path / "s.perm").write_text(SCHEMA, encoding="utf-8")
    assert ast_of(tmp_path, "schema: s.perm\nrelationships: []\n") == ast_of(tmp_path, SCHEMA)


def test_pretty_prints_the_same_json_on_several_lines(tmp_path: Path) -> None:
    short, pretty = ast_of(tmp_path, SCHEMA), ast_of(tmp_path, SCHEMA, "--pretty")
    assert short.count("\n") == 1
    assert pretty.count("\n") > 50
    assert json.loads(short) == json.loads(pretty)


@pytest.mark.parametrize("text", ["entity user {", "entity doc {\n  relation a @nobody\n}\n"])
def test_a_faulty_schema_is_explained(tmp_path: Path, text: str) -> None:
    path = tmp_path / "schema"
    path.write_text(text, encoding="utf-8")
    result = CliRunner().invoke(show_ast, [str(path)], catch_exceptions=False)

    assert result.exit_code == 1
    assert "the schema is not valid" in result.stderr
    assert "^" in result.stderr


def test_a_missing_file_is_an_error_without_traceback(tmp_path: Path) -> None:
    result = CliRunner().invoke(show_ast, [str(tmp_path / "x")], catch_exceptions=False)
    assert result.exit_code == 1
    assert "No such file" in result.stderr


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("f.yaml", "schema: |\n  entity user {}\nrelationships: [\n", "f.yaml:4: not valid YAML: "),
        ("f.yaml", "a: [\n", "f.yaml:2: not valid YAML: "),
        ("f", "relationships: []\n", "f: schema is missing"),
    ],
)
def test_invalid_validation_file_is_reported_with_its_path(tmp_path: Path, name: str, text: str, problem: str) -> None:
    path = tmp_path / name
    path.write_text(text, encoding="utf-8")
    result = CliRunner().invoke(show_ast, [str(path)], catch_exceptions=False)
    assert result.exit_code == 1
    assert f"error: {tmp_path}/{problem}" in result.stderr


@pytest.mark.slow
def test_a_schema_beyond_a_limit_is_one_line_and_exit_code_2(tmp_path: Path) -> None:
    names = ("".join(letters) for letters in product("abcdefghijk", repeat=3))
    path = tmp_path / "s.perm"
    path.write_text("\n".join(f"rule {name}(n integer) {{ n > 1 }}" for name in names), encoding="utf-8")
    result = CliRunner().invoke(show_ast, [str(path)], catch_exceptions=False)
    assert result.exit_code == 2
    assert result.stderr == f"error: {path}: the schema has 1331 rules, at most 1000 are accepted\n"


def test_a_schema_may_come_on_standard_input() -> None:
    result = CliRunner().invoke(show_ast, ["-"], input="entity user {}", catch_exceptions=False)
    assert json.loads(result.stdout)["entityDefinitions"] == {"user": {"name": "user"}}
