"""The texts of a schema: as written, canonical, and without needless parentheses."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given

from ringward.api.convert_schema import schema_to_proto
from ringward.schema.compiled import text_of
from ringward.schema.compiler import compile_schema
from ringward.schema.syntax.ast import EntityNode, SchemaNode
from ringward.schema.syntax.parser import parse_schema
from ringward.schema.syntax.printer import print_schema, shown_text
from ringward.tools.client.schema_text import print_definition
from tests.schema.samples import SAMPLE
from tests.support.generated_schemas import schemas


def in_sections(schema: SchemaNode) -> SchemaNode:
    """The tree with members in the order they are printed: relations, attributes, permissions."""
    definitions = tuple(
        replace(node, members=(*node.relations, *node.attributes, *node.permissions))
        if isinstance(node, EntityNode)
        else node
        for node in schema.definitions
    )
    return replace(schema, definitions=definitions)


def test_the_sample_prints_with_its_operations_in_parentheses() -> None:
    assert print_schema(parse_schema(SAMPLE)) == (
        "entity user {\n}\n"
        "\n"
        "entity team {\n"
        "\trelation lead @user\n"
        "\trelation member @user @team#lead\n"
        "}\n"
        "\n"
        "entity file {\n"
        "\trelation owner @user\n"
        "\trelation team @team\n"
        "\n"
        "\tattribute listed boolean\n"
        "\tattribute size integer\n"
        "\n"
        "\tpermission read = ((owner or team.member) and listed)\n"
        "\tpermission purge = (owner not small(size))\n"
        "}\n"
        "\n"
        "rule small(size integer) {\n"
        "\tsize < 10\n"
        "}\n"
    )


def test_no_definitions_print_as_nothing() -> None:
    assert print_schema(parse_schema("// only a comment")) == ""


def test_parameters_keep_their_order_and_bodies_their_text() -> None:
    text = "rule r(b integer, a string[]) {\n\tb > 1 && // }\n\t\ta == ['}']\n}\n"
    assert print_schema(parse_schema(text)) == text


@given(schemas())
def test_printed_text_parses_to_the_same_tree(text: str) -> None:
    tree = parse_schema(text)
    printed = print_schema(tree)
    assert parse_schema(printed) == in_sections(tree)
    assert print_schema(parse_schema(printed)) == printed


@given(schemas())
def test_printed_text_compiles_to_an_equal_schema(text: str) -> None:
    schema = compile_schema(text)
    again = compile_schema(print_schema(parse_schema(text)))
    assert again == schema
    assert list(again.entities) == list(schema.entities)


@given(schemas())
def test_a_written_text_is_kept(text: str) -> None:
    assert compile_schema(f"\ufeff// mine\r\n{text}\0 unread").text == f"// mine\n{text}".replace("\r\n", "\n")


@given(schemas())
def test_a_generated_text_loses_only_needless_parentheses(text: str) -> None:
    stored = print_schema(parse_schema(text))
    shown = shown_text(stored)
    assert parse_schema(shown) == parse_schema(stored)
    assert compile_schema(shown) == compile_schema(text)
    assert shown_text(shown) == shown == compile_schema(stored).text
    assert compile_schema(shown).lines == compile_schema(stored).lines
    for entity in compile_schema(text).entities.values():
        for name, rewrite in entity.permissions.items():
            assert f"\tpermission {name} = {text_of(rewrite)}\n" in shown


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        ("(((a or a) or a) or a)", "a or a or a or a"),
        ("((a not a) not a)", "a not a not a"),
        ("(a not (a not a))", "a not (a not a)"),
        ("((a or a) and a)", "(a or a) and a"),
        ("(a or (a and a))", "a or (a and a)"),
    ],
)
def test_parentheses_stay_where_they_mean_something_or_an_author_wrote_them(stored: str, shown: str) -> None:
    text = "entity e {\n\trelation a @e\n\tpermission p = %s\n} "
    assert shown_text(text % stored) == text % shown
    for written in (f"// mine\n{text % stored}", (text % stored).replace("\t", "  ")):
        assert shown_text(written) == written


@given(schemas())
def test_lines_point_into_the_shown_text(text: str) -> None:
    schema = compile_schema(text)
    lines = schema.text.split("\n")
    for (entity, name), line in schema.lines.items():
        keywords = ("relation", "attribute", "permission") if entity else ("rule", "entity")
        assert any(f"{keyword} {name}" in lines[line.number - 1] for keyword in keywords)


def test_a_definition_is_one_line_without_comments() -> None:
    lines = compile_schema(
        "entity e {\n  relation a @e\n  action p = (a) or // why\n    a /* x */ not a\n}\n"
        "rule r(s string) {\n  s == 'a  // b' // why\n  || false\n}"
    ).lines
    assert lines == {
        ("", "e"): (1, ""),
        ("e", "a"): (2, ""),
        ("e", "p"): (3, "(a) or a not a"),
        ("", "r"): (6, "s == 'a  // b' || false"),
    }


@given(schemas(renames=False))
def test_the_print_of_the_compiled_form_has_the_same_entities(text: str) -> None:
    schema = compile_schema(text)
    assert compile_schema(print_definition(schema_to_proto(schema))).entities == schema.entities
