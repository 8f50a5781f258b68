"""Completion and definitions in half-typed files. | marks the cursor."""

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.schema.syntax.parser import parse_module
from ringward.tools.lsp.diagnostics import SchemaChecker
from ringward.tools.lsp.outline import Outline
from ringward.tools.lsp.symbols import SymbolTable
from ringward.tools.schemas.composition import SchemaFile
from tests.support.generated_schemas import schemas

OTHER = """entity user { attribute staff boolean; attribute age integer }
// entity commented {}
rule adult(age integer) { '} entity quoted {' != '' }
entity team { relation member @user } extend entity team { action join = member }
"""
DOC = "entity doc {\n relation team @team\n attribute age integer\n "
KINDS = "boolean boolean[] string string[] integer integer[] double double[]"


def at_cursor(method, text):
    outline = Outline("a", text.replace("|", ""))
    return method(SymbolTable([Outline("b", OTHER), outline]), outline, text.index("|"))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("|", "entity extend entity rule"),
        (DOC + "}\nen|", "entity extend entity rule"),
        ("extend |", "entity"),
        ("extend entity t|", "user team"),
        (DOC + "rel|", "relation attribute permission action"),
        (DOC + "relation |", ""),
        (DOC + "relation r @|\nrule open() { 'a\nentity later {", "user team doc later"),
        (DOC + "relation r @user @team#|", "member join"),
        (DOC + "attribute a |", KINDS),
        (DOC + "relation r @user |", "renamed from"),
        (DOC + "relation r @user:* @team#member ren|", "renamed from"),
        (DOC + "relation renamed @team#renamed |", "renamed from"),
        (DOC + "attribute a string[] |", "renamed from"),
        (DOC + "attribute a string[|", ""),
        (DOC + "relation r @user:|", ""),
        (DOC + "relation r @user renamed f|", "from"),
        (DOC + "relation r @user renamed from |", ""),
        (DOC + "relation r @user renamed from old |", ""),
        (DOC + "attribute on boolean renamed from off; action p = |", "team p on adult"),
        ("rule r(a string[], b |", KINDS),
        (DOC + "action p = team or // why\n (|", "team p adult"),
        (DOC + "action p = team or\n |", "team p adult"),
        (DOC + "action p = team |", "and or not"),
        (DOC + "action p = team.m|", "member join"),
        (DOC + "action p = unknown.|", ""),
        (DOC + "action p = @user.|", "staff"),
        (DOC + "action p = adult(|", "age"),
        (DOC + "// @|", ""),
        ("rule r() { context.| }", ""),
    ],
)
def test_candidates(text, expected):
    assert " ".join(getattr(each, "name", each) for each in at_cursor(SymbolTable.candidates, text)) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("extend entity te|am {}", ["entity #team"]),
        (DOC + "action p = |team.join", ["relation doc#team"]),
        (DOC + "action adult = adult|(age)", ["rule #adult"]),
        (DOC + "action ad|ult = adult(age)", ["action doc#adult"]),
        (DOC + "relation join @team @doc; action p = join.jo|in", ["action team#join", "relation doc#join"]),
        (DOC + "action p = /* te|am */", []),
        (DOC + "relation r @team renamed from mem|ber", []),
        (DOC + "relation r @team renamed from old; action p = |r", ["relation doc#r"]),
    ],
)
def test_definitions(text, expected):
    assert [f"{one.keyword} {one.owner}#{one.name}" for one in at_cursor(SymbolTable.definitions, text)] == expected


def test_an_old_name_is_no_reference():
    text = "entity crew { relation people @user renamed from user }\nentity doc { relation r @us|er }"
    found = at_cursor(lambda table, *at: [*table.references(*at, with_declarations=False)], text)
    assert [span.start for outline, span in found if outline.uri == "a"] == [
        each.end() for each in re.finditer("@", text)
    ]


def test_comments_belong_to_the_adjacent_declaration():
    text = "// header\n\n/** a\n * b */\n// c\nentity e {\nrelation x @e // d\nrelation y @e\n}"
    outline = Outline("a", text)
    assert list(map(outline.comment_of, outline.declarations)) == ["a\nb\nc", "d", ""]


@settings(max_examples=60, deadline=None)
@given(schemas())
def test_the_outline_agrees_with_the_parser(text):
    nodes = [node for each in parse_module(text).definitions for node in (each, *getattr(each, "members", ()))]
    found = [(each.name, each.span) for each in Outline("a", text).declarations]
    assert found == [(node.name.text, node.span) for node in nodes]


@settings(max_examples=300, deadline=None)
@given(st.randoms(use_true_random=True))
def test_damaged_text_has_answers_at_every_position(random):
    words = re.findall(r"\w+|\W", OTHER + DOC + "action p = team.join or adult(age) }")
    for _ in range(random.randint(1, 6)):
        words[random.randrange(len(words))] = random.choice([*words, "", "/*", "\r", "\0", "\ud800", "😀"])
    text = "".join(words)
    outline = Outline("a", text)
    symbols = SymbolTable([outline])
    for offset in range(len(outline.text) + 1):
        assert all(outline.text.startswith(one.name, one.name_start) for one in symbols.definitions(outline, offset))
    assert all(each.span.end <= len(text) for each in SchemaChecker().check({"a": SchemaFile("a", text)})["a"])
