"""Answers that must not read as something else: public entities, typos, attributes, renames and undos."""

import json

import pytest

SCHEMA = """
entity user {}
entity team { relation member @user }
entity doc {
  relation viewer @user @team#member
  relation blocked @user
  attribute public boolean
  attribute risk integer
  attribute countries string[]
  permission view = (public or viewer) not blocked
  permission read = viewer and located_in(countries)
  permission print = viewer and is_safe(risk)
}
rule located_in(countries string[]) { has(context.data.country) && context.data.country in countries }
rule is_safe(risk integer) { risk < 3 }
"""
RENAMING = SCHEMA.replace("blocked @user", "banned @user renamed from blocked").replace("not blocked", "not banned")
RENAMED = RENAMING.replace(" renamed from blocked", "")
COUNTRY = ("--data", '{"country": "de"}')


@pytest.fixture
def docs(ringward):
    ringward("schema", "write", "-", stdin=SCHEMA)
    ringward("data", "write", "doc:open$public|boolean:true", "doc:plan#viewer@user:ann")
    ringward("data", "write", "doc:open#blocked@user:eve", "--reason", "spam")
    return ringward


def test_lookup_says_everyone_for_an_entity_that_an_attribute_makes_public(docs):
    assert docs("lookup", "doc:open#view@user").output == "user:*\nexcept user:eve\n"
    assert json.loads(docs("lookup", "doc:open#view@user", "--json").output) == ["user:*", "except user:eve"]
    assert docs("lookup", "doc:open#view@team#member").output == "team:*#member\n"
    token = docs("data", "token").stdout.strip()
    docs("data", "delete", "doc:open$public", "--yes")
    assert docs("lookup", "doc:open#view@user", "--as-of", token).stdout == "user:*\nexcept user:eve\n"


@pytest.mark.parametrize(
    ("command", "meant"),
    [
        ("lookup doc:plan#view@usr", "user"),
        ("lookup doc:open#view@usr --json", "user"),
        ("lookup doc:plan#view@team#membr", "member"),
        ("lookup doc#view@usr:eve", "user"),
        ("lookup doc#view@team:a#membr", "member"),
        ("lookup usr:eve doc:open", "user"),
        ("lookup usr:eve doc:plan", "user"),
        ("check doc:open#view@usr:eve", "user"),
        ("lookup doc#view@usr:eve --as-of 0s", "user"),
        ("filter doc#view@usr:eve", "user"),
    ],
)
def test_a_mistyped_type_of_subjects_is_an_error(docs, command, meant):
    refused = docs(*command.split(), code=2)
    assert f"did you mean '{meant}'?" in refused.stderr
    assert not refused.stdout


def test_check_gives_a_denial_for_a_mistyped_type_with_one_warning(docs):
    answered = docs("check", "doc:plan#view@usr:ann", "doc:plan#view@usr:eve", code=1)
    assert answered.stdout.split() == ["doc:plan#view@usr:ann", "denied", "doc:plan#view@usr:eve", "denied"]
    assert answered.stderr.count("the schema has no entity type 'usr'") == 1


def test_an_empty_lookup_names_an_id_that_occurs_nowhere(docs):
    assert "did you mean doc:plan?" in docs("lookup", "doc:plna#view@user").stderr
    assert "did you mean user:ann?" in docs("lookup", "doc#print@user:Ann").stderr
    assert not docs("lookup", "doc#print@user:eve").output


def test_explain_proposes_no_request_while_a_rule_lacks_its_attribute(docs):
    text = docs("explain", "doc:plan#read@user:ann", *COUNTRY, code=1).output
    assert "a request" not in text
    assert "add doc:plan$countries|string[]:de" in text
    docs("data", "write", "doc:plan$countries|string[]:fr")
    assert "To allow: a request whose" in docs("explain", "doc:plan#read@user:ann", *COUNTRY, code=1).output


def test_explain_names_a_deleted_attribute_until_it_is_written_again(docs):
    docs("data", "write", "doc:plan$countries|string[]:de")
    docs("data", "delete", "doc:plan$countries", "--yes", "--reason", "clean-up")
    text = docs("explain", "doc:plan#read@user:ann", *COUNTRY, code=1).output
    (line,) = (line for line in text.splitlines() if "Deleted: doc:plan$countries|string[]:de on " in line)
    assert line.endswith(": clean-up")
    docs("data", "write", "doc:plan$countries|string[]:fr")
    assert "Deleted" not in docs("explain", "doc:plan#read@user:ann", *COUNTRY, code=1).output


def test_explain_tells_a_stored_value_from_none(docs):
    assert "public is not set for it" in docs("explain", "doc:plan#view@user:eve", code=1).output
    docs("data", "write", "doc:plan$public|boolean:false", "doc:plan$risk|integer:5")
    assert "public is false for it" in docs("explain", "doc:plan#view@user:eve", code=1).output
    assert "set doc:plan$risk|integer:2 in place of 5" in docs("explain", "doc:plan#print@user:ann", code=1).output


def test_explain_names_a_revoked_relationship_as_the_schema_does(docs):
    docs("data", "delete", "doc:plan#viewer@user:ann", "--yes")
    renaming = SCHEMA.replace("viewer", "reader").replace("@team#member", "@team#member renamed from viewer")
    docs("schema", "write", "-", stdin=renaming)
    text = docs("explain", "doc:plan#view@user:ann", code=1).output
    assert "Revoked: doc:plan#reader@user:ann" in text
    assert "viewer" not in text


def test_history_follows_a_ban_through_its_rename(docs):
    docs("schema", "write", "-", stdin=RENAMING)
    docs("schema", "write", "-", stdin=RENAMED)
    dropped, copied, written = (line.split("  ")[1:] for line in docs("history", "doc#banned").stdout.splitlines())
    assert dropped[0] == "~ doc:open#blocked@user:eve (now named doc:open#banned@user:eve)"
    assert copied[0] == "~ doc:open#banned@user:eve"
    assert written[0] == "+ doc:open#blocked@user:eve (now named doc:open#banned@user:eve)"
    assert written[1].endswith(": spam")
    assert not docs("history", "user:eve", "--deleted").stdout
    assert len(docs("history", "--caller", "(rename)", "--deleted").stdout.splitlines()) == 1


def test_history_follows_usersets_and_attributes_but_no_namesake_of_another_type(ringward):
    before = """
    entity user {}
    entity team { relation member @user  attribute level integer }
    entity doc { relation viewer @team#member  relation member @user }
    """
    ringward("schema", "write", "-", stdin=before)
    ringward("data", "write", "doc:a#viewer@team:x#member", "doc:a#member@user:ann", "team:x$level|integer:1")
    after = before.replace("member @user  attribute level integer", "staff @user{}  attribute rank integer{}")
    after = after.replace("#member", "#staff").replace("{}  attribute", " renamed from member  attribute")
    ringward("schema", "write", "-", stdin=after.replace("integer{}", "integer renamed from level"))
    assert "+ doc:a#viewer@team:x#member (now named" in ringward("history", "--subject", "team:x#staff").stdout
    assert "+ team:x$level|integer:1 (now named rank)" in ringward("history", "--relation", "rank").stdout
    assert not ringward("history", "--relation", "staff").stdout


def test_history_marks_the_rows_of_an_undo(docs):
    (entry,) = json.loads(docs("history", "user:eve", "--json").stdout)
    docs("undo", "--request-id", entry["author"]["request_id"], "--yes", "--reason", "INC-1")
    assert docs("history", "--limit", "1").stdout.endswith(" through an undo: INC-1\n")
    undone, written = (each["author"] for each in json.loads(docs("history", "user:eve", "--json").stdout))
    assert (undone["undo"], undone["bundle"], written["undo"]) == (True, "", False)


def test_the_history_of_an_unknown_tenant_is_an_error(run, address):
    refused = run("history", "--tenant", "mistyped", "--address", address)
    assert refused.exit_code == 2
    assert "there is no tenant 'mistyped'" in refused.stderr
