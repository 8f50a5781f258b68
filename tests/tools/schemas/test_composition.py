"""Several files as one schema."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.errors import InvalidSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.syntax.parser import parse_schema
from ringward.tools.schemas.composition import ComposedSchema, SchemaFile
from tests.support.generated_schemas import schemas
from tests.support.seeds import seeded

CORE = "entity user {}\n\nentity org {\n  relation admin @user // few\n}\n"
BILLING = (
    "extend entity org {\n  // pays\n  relation payer @user\n  permission pay = payer or admin\n}\n\nentity bill {}"
)


def composed(**texts):
    return ComposedSchema(SchemaFile(f"{name}.perm", text) for name, text in texts.items())


def test_the_text_depends_only_on_the_files_and_their_relative_paths():
    elsewhere = [
        SchemaFile("/a/billing.perm", "\ufeff" + BILLING.replace("\n", "\r\n")),
        SchemaFile("/a/core.perm", CORE),
    ]
    assert ComposedSchema(elsewhere).text == composed(core=CORE, billing=BILLING).text
    assert ComposedSchema(elsewhere).text == (
        "// --- billing.perm ---\n// extends org\n\nentity bill {}\n\n"
        "// --- core.perm ---\nentity user {}\n\nentity org {\n  relation admin @user // few\n\n"
        "  // from billing.perm\n  // pays\n  relation payer @user\n  permission pay = payer or admin\n}\n"
    )


def test_one_plain_file_stays_as_it_is_and_extend_is_still_a_name():
    text = "entity extend { relation extend @extend ; permission p = extend }\r\n// extend entity a {}\n/* open"
    assert composed(one=text).text == text
    assert "pay" in composed(one=CORE + BILLING).compile().entities["org"].permissions


def test_a_file_name_stays_a_comment():
    assert list(composed(**{"a\nentity b {}\r//": "entity a {}", "\udcff": ""}).compile().entities) == ["a"]


@pytest.mark.parametrize(
    ("text", "place", "says"),
    [
        ("\nentity org {}", "2:8", "also defined at core.perm:3; to add members, write `extend entity org`"),
        ("rule bill(a integer) { true }", "1:6", "also defined at billing.perm:7"),
        ("extend entity org {\n attribute admin boolean }", "2:12", "also defined at core.perm:4"),
        ("extend entity org { relation payer @user }", "1:30", "also defined at billing.perm:3"),
        ("extend entity org {\n relation a @user\n relation a @user }", "3:11", "in line 2"),
        ("extend entity ogr {}", "1:15", "did you mean 'org'?"),
        ("\n\nextend entity org { permission p = payr }", "3:36", "did you mean"),
        ("extend entity user {} entity a { relation b @usr }", "1:46", "did you mean 'user'?"),
        ("\nrule r(a integer) {\n  b > 1 }", "3:3", "undeclared"),
        ("entity a {", "1:11", "EOF"),
        ("entity a {}\n/*/", "2:1", "not terminated"),
    ],
)
def test_an_error_names_the_file_and_its_line(text, place, says):
    with pytest.raises(InvalidSchema) as caught:
        composed(core=CORE, billing=BILLING, team=text).compile()
    error = caught.value
    assert (error.file, f"{error.line}:{error.column}") == ("team.perm", place)
    assert error.source_line == text.split("\n")[error.line - 1]
    assert says in error.explain()


def test_a_warning_names_the_file_and_its_line():
    team = "\nextend entity org { permission p = pay or admin and payer } rule r() { context.ip == '' }"
    schema = composed(core=CORE, billing=BILLING, team=team)
    assert [str(each).rpartition(" (")[2] for each in schema.warnings(schema.compile())] == ["at team.perm:2)"] * 2


@given(schemas(), st.randoms(use_true_random=False))
def test_any_split_of_a_schema_compiles_to_the_same(text, chance):
    tree, files = parse_schema(text), dict.fromkeys("abc", "")
    parts = [tree.source.at(rule.span) for rule in tree.rules]
    for entity in tree.entities:
        bodies = ["", "", ""]
        for member in entity.members:
            bodies[chance.randrange(3)] += tree.source.at(member.span) + chance.choice([" ", ";", " // }\n", "/*}*/"])
        heads = "entity", "extend entity", "extend/* { */entity"
        parts += [f"{head} {entity.name.text} /* {{ */ {{{body}}}" for head, body in zip(heads, bodies, strict=True)]
    for part in parts:
        files[chance.choice("abc")] += part + chance.choice(["", "\n", " /* a\n b */ "])
    assert composed(**files).compile() == compile_schema(text)


@pytest.mark.slow
def test_damaged_files_lose_no_member_or_give_an_error_in_a_file(rounds):
    chance = seeded(1)
    for _ in rounds(4000):
        files = {"core": CORE, "billing": BILLING}
        for name in chance.choices(list(files), k=2):
            at, word = chance.randrange(len(files[name])), chance.choice([*"{};\n\r", "/*", "*/", "//", "extend ", ""])
            files[name] = files[name][:at] + word + files[name][at + chance.randrange(3) :]
        try:
            result = (schema := composed(**files)).compile()
        except InvalidSchema as error:
            assert error.source_line in files[error.file.removesuffix(".perm")]  # noqa: PT017 - either outcome is fine
        else:
            for entity in (each for file in schema.files for each in file.tree.entities):
                assert all(result.entities[entity.name.text].has_member(each.name.text) for each in entity.members)


def test_a_comment_in_the_head_of_an_extension_stays():
    assert "/* why */" in composed(one=CORE + "extend entity org /* why */ {}").compile().text
