"""The formatter: its style, and what it keeps."""

import re
from pathlib import Path

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.model.errors import InvalidRequest
from ringward.schema.compiler import compile_schema
from ringward.schema.rules.rules import MAX_BODY_CHARACTERS
from ringward.schema.syntax.parser import parse_module
from ringward.tools.schemas import formatter
from ringward.tools.schemas.formatter import format_schema
from tests.support.generated_schemas import schemas

# A blank stands where comments may, and | where a line may end too.
TEMPLATE = (
    "|entity user {|}|extend entity doc {|relation extend @ user @ user : * @ doc # extend|attribute tags string [ ]|"
    "relation new @ user renamed\t\tfrom old|attribute n integer renamed\tfrom renamed|"
    "action a =|(|(|extend ) or|@ user . b ) not|r ( tags , n )|}|rule r ( tags string [ ] , n integer , ) {|"
    "'''x\t\n\t}//\n'''|in|{|'/*'|:|1|}|}|rule empty ( ) {|}|"
)
BLANKS = [" ", "\t  ", "/* note N */", " /* note N\n  } ' */ "]
BREAKS = [*BLANKS, "\n", " \r\n\t", '// note N " { \n', "\n     /* note N */"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (" \n", ""),
        ("\n\nentity a{\n\n} // a\n// b\nextend   entity b{{}}", "entity a {} // a\n\n// b\nextend entity b {}\n"),
        (
            "entity a {\n\n\trelation r@a # r@a : *;attribute n string [ ]\n\n\n// end \n\n}",
            "entity a {\n  relation r @a#r @a:*\n  attribute n string[]\n\n  // end\n}\n",
        ),
        (
            "entity a { action p=( (a) )or// why\n(b . c and\nf (x,y)) }",
            "entity a {\n  action p = ((a)) or // why\n    (b.c and\n      f(x, y))\n}\n",
        ),
        ("rule r(){\n\t\ta  &&  \n\t\t\tb}", "rule r() {\n  a  &&\n    b\n}\n"),
        ('rule r(){s == """a \n\n      b"""}', 'rule r() {\n  s == """a \n\n      b"""\n}\n'),
        ("\ufeff// a\r\nentity a{}\n/* open", "\ufeff// a\r\nentity a {}\r\n\r\n/* open\r\n"),
    ],
)
def test_style(text, expected):
    assert format_schema(text) == expected
    assert format_schema(expected) == expected


def test_the_example_has_this_style():
    text = yaml.safe_load((Path(__file__).parents[3] / "examples/drive.yaml").read_bytes())["schema"]
    assert format_schema(text) == text


@settings(max_examples=400, deadline=None)
@given(st.randoms(use_true_random=True))
def test_comments_stay_between_the_same_tokens(random):
    def space(found):
        return random.choice(BREAKS if found[0] == "|" else BLANKS).replace("N", str(found.start()))

    text = re.sub(r"[ |]", space, TEMPLATE)
    formatted = format_schema(text)
    assert "".join(formatted.split()) == "".join(text.split())
    assert parse_module(formatted).entities == parse_module(text).entities
    assert "'''x\t\n\t}//\n'''" in parse_module(formatted).rules[0].body.text
    assert format_schema(formatted) == formatted


@settings(max_examples=100, deadline=None)
@given(schemas())
def test_generated_schemas_keep_their_meaning(text):
    formatted = format_schema(text)
    assert compile_schema(formatted).entities == compile_schema(text).entities
    assert format_schema(formatted) == formatted


def test_the_deepest_expression_is_formatted():
    line = "permission p = a" + " or a" * 250
    assert format_schema(f"entity a{{{line}}}") == f"entity a {{\n  {line}\n}}\n"


def test_indentation_does_not_make_a_rule_too_long():
    body = "''!=\n'" + "x" * (MAX_BODY_CHARACTERS - 7) + "'"
    assert parse_module(format_schema(f"rule r() {{{body}}}")).rules[0].body.text == body


@pytest.mark.parametrize(("old", "new"), [("/*c*/", ""), ("/*d*/", ""), ("' '", "'  '"), ("@a", "@b"), ("{", "")])
def test_a_wrong_result_is_refused(monkeypatch, old, new):
    text = "/*c*/ entity a { relation r @a } rule r() { ' ' /*d*/ }"
    monkeypatch.setattr(formatter, "_layout", lambda _: [text.replace(old, new)])
    with pytest.raises(InvalidRequest, match="would change"):
        format_schema(text)


def test_text_after_a_nul_is_not_dropped():
    with pytest.raises(InvalidRequest, match="NUL"):
        format_schema("entity a {}\0entity b {}")
