"""All errors of a schema at once: their words, recovery from syntax errors, and no errors that follow from others."""

import re
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from lark.parsers.lalr_interactive_parser import InteractiveParser

from ringward.model.errors import InvalidSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.faults import MAX_FAULTS
from ringward.tools.schemas.composition import ComposedSchema, SchemaFile

VALID = """entity user {
  attribute admin boolean
}
entity team {
  relation member @user @team#member
}
entity doc {
  relation team @team#member
  relation owner @user
  attribute size integer
  permission edit = owner or
    team.member
  permission view = (edit or @user.admin) and small(size)
}
rule small(size integer) { size < 10 }
"""


def faults_of(text):
    with pytest.raises(InvalidSchema) as caught:
        compile_schema(text, all_errors=True)
    return caught.value.faults


def summaries(text):
    return [(each.line, each.summary) for each in faults_of(text)]


def test_errors_of_all_phases_come_in_source_order():
    text = """entity doc {
      relation owner @usr @doc#ownr
      attribute size intger
      permission edit = owner
        or viewer
      relation viewer @doc | @doc
      permission view = editt or viewer or big(size) or owner.x
      permission view = owner
    }
    rule small(a text, b word) { a < b }
    rule empty() {}
    """
    assert summaries(text) == [
        (2, "entity `usr` is not defined"),
        (2, "entity `doc` has no relation or permission `ownr`"),
        (3, "`intger` is not a type of attribute"),
        (5, "a line cannot begin with `or`"),
        (6, "expected `@` or the end of the line, found `|`"),
        (7, "entity `doc` has no relation or permission `editt`"),
        (7, "rule `big` is not defined"),
        (8, "`doc#view` is defined twice"),
        (10, "`text` is not a type of attribute"),
        (10, "`word` is not a type of attribute"),
        (11, "rule body is empty"),
    ]


@pytest.mark.parametrize(
    ("old", "new", "summary"),
    [
        (" or\n    team", "\n    or team", "a line cannot begin with `or`"),
        (" or\n    team", " // why\n    and owner\n    not team", "a line cannot begin with `and`"),
        ("edit or @", "edit\n  // why\n  not @", "a line cannot begin with `not`"),
        ("relation owner", "relation ow\u200bner", "invisible character U+200B ZERO WIDTH SPACE"),
        ("  relation owner", "\u00a0\u00a0relation owner", "invisible character U+00A0 NO-BREAK SPACE"),
        ("size < 10", "size <\u200b 10", "invisible character U+200B ZERO WIDTH SPACE"),
        ("entity user", "entity us\u0435r", "expected `{`, found `\u0435` (U+0435 CYRILLIC SMALL LETTER IE)"),
        ("entity team {", "entity team\n{", "expected `{`, found a line break"),
        ("entity team", "entty team", "expected `entity` or `rule`, found `entty`"),
        ("relation owner", "relatoin owner", "expected `relation`, `attribute`, `permission` or `}`, found `relatoin`"),
        ("relation owner", "relation rule", "expected a name, found `rule`"),
        ("relation member @user", "relation member user", "expected `@`, found `user`"),
        ("relation team @team", "relation team @taem", "entity `taem` is not defined"),
        ("member @user", "member @usr", "entity `usr` is not defined"),
        ("boolean\n}", "boolean", "expected `}` to close the entity, found `entity`"),
        ("  relation owner", "}\n  relation owner", "expected `entity` or `rule`, found `relation`"),
        ("  relation owner", "rule r() { true }\nrelation owner", "expected `}` to close the entity, found `rule`"),
        ("owner or\n", "owner }\n(", "expected `entity` or `rule`, found `(`"),
        ("owner or\n", "{owner} or\n", "expected a name or `@` or `(`, found `{`"),
        ("owner or\n", "ownr team or\n", "expected `and`, `or`, `not` or the end of the line, found `team`"),
        ("owner or\n", 'owner "\n', "expected `and`, `or`, `not` or the end of the line, found a string"),
        ("@user.admin)", "@user.admin", "expected `and`, `or`, `not` or `)`, found a line break"),
        ("@user.admin", "@user", "expected two names after `@`"),
        ("(size integer)", "(size)", "expected a name, found `)`"),
        ("size < 10", "'size", "string literal is not terminated"),
        ("size integer\n", "size string\n", "attribute `size` has the wrong type for rule `small`"),
        ("size < 10", "sise < 10", "`sise` is not defined in rule `small`"),
        ("small(size)", "small()", "too few arguments for rule `small`"),
        ("rule small", "entity team {}\nrule small", "`team` is defined twice"),
    ],
)
def test_one_mistake_is_one_error(old, new, summary):
    assert [each.summary for each in faults_of(VALID.replace(old, new, 1))] == [summary]


def test_a_broken_rule_or_entity_hides_no_error_of_another():
    text = "rule r(a) { a }\nentity a { relation }\nentity b { permission p = q or r(x) }"
    assert [line for line, _ in summaries(text)] == [1, 2, 3]


@pytest.mark.parametrize("member", ["relation r{} @nobody", "relation r{} ?", "\u00a0relation r{} @e"])
def test_the_number_of_errors_is_bounded(member):
    found = summaries("\n".join(["entity e {", *map(member.format, range(3 * MAX_FAULTS)), "}"]))
    assert [line for line, _ in found] == list(range(2, MAX_FAULTS + 3))
    assert found[-1][1].startswith("too many errors")


@pytest.mark.slow
def test_suggestions_end_when_they_get_costly():
    name = "a" * 60
    relations = (f"relation {name}{number} @e" for number in range(600))
    found = faults_of("\n".join(["entity e {", *relations, f"permission p = {name} or {name} or {name}", "}"]))
    assert [bool(each.advice) for each in found] == [True, True, False]


def test_recovery_does_not_parse_the_text_again(monkeypatch):
    fed, feed = [], InteractiveParser.feed_token
    monkeypatch.setattr(InteractiveParser, "feed_token", lambda self, token: fed.append(token) or feed(self, token))
    faults_of("".join(f"entity e{number} {{\nrelation a @e0\nrelation b\n}}\n" for number in range(20)))
    offsets = [token.start_pos for token in fed if token.value]
    assert offsets == sorted(set(offsets))


def test_each_file_of_a_schema_gets_its_errors():
    files = [
        SchemaFile("b.perm", "extend entity doc {\n relation owner @doc\n permission p = x\n permission q = +\n}"),
        SchemaFile("a.perm", "entity doc {\n relation owner @usr\n permission r = q\n or p\n}"),
    ]
    with pytest.raises(InvalidSchema) as caught:
        ComposedSchema(files).compile()
    places = [each.place for each in caught.value.faults]
    assert places == ["a.perm:2", "a.perm:4", "b.perm:2", "b.perm:3", "b.perm:4"]


PIECES = re.findall(r"\w+|\s+|.", VALID)
EDITS = st.dictionaries(
    st.integers(0, len(PIECES) - 1),
    st.sampled_from(sorted({*PIECES, *"'\";[\u200b", "", "\nor ", "/*", "\nextend entity "})),
    max_size=6,
)


def outcome(text, *, all_errors):
    try:
        return compile_schema(text, all_errors=all_errors).text
    except InvalidSchema as error:
        return error.code, error.explain()


@given(EDITS)
def test_going_on_changes_neither_the_verdict_nor_the_first_error(edits):
    text = "".join(edits.get(number, piece) for number, piece in enumerate(PIECES))
    assert outcome(text, all_errors=True) == outcome(text, all_errors=False)
    with suppress(InvalidSchema):
        composed = ComposedSchema([SchemaFile("a", text), SchemaFile("b", "extend entity doc { action a = view }")])
        assert not any(file.parsed[1] for file in composed.files)


@pytest.mark.parametrize(
    ("use", "advice"),
    [
        ("permission p = plan.export", "`permission has_export = export` to `plan`, and use `plan.has_export`"),
        ("permission p = plan.seats", "pass it to a rule in a permission of `plan`"),
        ("permission p = member.export", "`permission has_export = export` to `user`, and use `member.has_export`"),
        ("relation r @plan#export", "'export' is an attribute; a userset target names a relation or permission"),
    ],
)
def test_an_attribute_of_another_entity_is_refused_with_advice(use, advice):
    (fault,) = faults_of(f"""
        entity user {{ attribute export boolean }}
        entity team {{ relation member @user }}
        entity plan {{ attribute export boolean  attribute seats integer  relation exports @user }}
        entity account {{ relation plan @plan  relation member @user @team#member  {use} }}
    """)
    assert advice in fault.advice
    assert advice in fault.hint
