"""An id or a value that looks altered is refused in a row that may be a ban, and only causes a warning in others."""

import sqlite3

import pytest

from tests.tools.transfer.input_files import empty, file, lines, stored

__all__ = ("empty",)

SCHEMA = """
entity user {}
entity crew { relation member @user }
entity shed {
  relation opener @user
  relation barred @user @crew#member
  attribute closed_to string[]
  attribute tags string[]
  permission open = opener not barred not closed(closed_to)
}
rule closed(closed_to string[]) { context.data.country in closed_to }
"""
GRANT = "shed:4#opener@user:2044"
LIST = "shed:4$closed_to|string[]:no, se"
IDS, VALUES = "--literal-ids", "--literal-values"


@pytest.fixture
def tenant(empty):
    empty("schema", "write", "-", stdin=SCHEMA)
    return empty


@pytest.mark.parametrize(
    ("ban", "option"),
    [
        ("shed:4#barred@user:2044.0", IDS),
        ("shed:4.0#barred@user:2044", IDS),
        ("shed:4#barred@user:2,044", IDS),
        ("shed:4#barred@user:NULL", IDS),
        ("shed:n/a#barred@user:2044", IDS),
        ("shed:\uff14#barred@user:2044", IDS),
        ("shed:4#barred@user:'02044", IDS),
        ("shed:4#barred@user:zo\xc3\xab", IDS),
        ("shed:4#barred@user:o\u2019hara", IDS),
        ("shed:4#barred@user:zoe\u0308", IDS),
        ("crew:k#member@user:2044.0", IDS),
        ("shed:4.0$closed_to|string[]:se", IDS),
        (LIST, VALUES),
        ("shed:4$closed_to|string[]:se,NaN", VALUES),
    ],
    ids=ascii,
)
def test_an_import_rejects_an_altered_ban_unless_it_is_meant(tenant, ban, option):
    file(lines(GRANT, ban))
    report = tenant("import", "rows", code=2).stderr
    assert all(text in report for text in ("line 2", option, "--allow-rejected-bans"))
    assert stored(tenant) == []
    tenant("import", "rows", option)
    assert len(stored(tenant)) == 2


def test_an_import_rejects_a_ban_whose_list_has_a_line_for_each_item(tenant):
    file('entity_type,entity_id,attribute,value\nshed,4,closed_to,"no\nse"\n')
    assert VALUES in tenant("import", "rows", code=2).stderr


def test_an_import_only_warns_of_rows_that_are_no_bans(tenant):
    file(lines(f"{GRANT}.0", "shed:4$tags|string[]:no, se,NaN"))
    assert tenant("import", "rows").stderr.count("warning") == 3
    assert len(stored(tenant)) == 2


@pytest.mark.parametrize("ban", ["shed:*#barred@user:ann", "shed:*$closed_to|string[]:se"])
def test_a_literal_star_is_no_entity_for_a_ban(tenant, ban):
    file(lines(GRANT, "shed:4#barred@user:ann", ban))
    assert "would ban nobody" in tenant("import", "rows", IDS, "--dry-run", code=2).stderr


@pytest.mark.parametrize(
    "words",
    [
        ("data", "write", GRANT, "{}"),
        ("data", "apply", "--write", GRANT, "--write", "{}"),
        ("data", "apply", "--dry-run", "--write", "{}"),
        ("check", "shed:4#opener@user:2044", "--with", GRANT, "--with", "{}"),
        ("explain", "shed:4#opener@user:2044", "--with", GRANT, "--with", "{}"),
        ("grants", "shed:4#opener", "--with", "{}"),
    ],
    ids=lambda words: " ".join(words[:3]),
)
def test_a_command_refuses_a_mistyped_list_that_may_be_a_ban(tenant, words):
    assert VALUES in tenant(*(word.format(LIST) for word in words), code=2).stderr
    assert stored(tenant) == []
    tenant(*(word.format(LIST) for word in words), VALUES)
    assert "is read as" in tenant(*(word.format(LIST.replace("closed_to", "tags")) for word in words)).stderr


def test_a_repair_refuses_a_mistyped_list_and_keeps_the_stored_one(tenant):
    tenant("data", "write", kept := "shed:4$closed_to|string[]:se")
    sqlite3.connect("app.db").close()
    query = "--query=SELECT 4 AS id, 2044 AS opener, 'no, se' AS closed"
    rows = ("--row=shed:{id}#opener@user:{opener}", "--row=shed:{id}$closed_to|{closed}")
    repair = ("reconcile", "app.db", query, *rows, "--settle=0", "--repair")
    assert VALUES in tenant(*repair, code=2).stderr
    assert stored(tenant) == [kept]
    tenant(*repair, VALUES)
    assert stored(tenant) == [GRANT, LIST]
