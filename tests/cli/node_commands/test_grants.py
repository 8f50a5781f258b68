"""``ringward grants`` prints a line for each grant, and tells a denial from an empty list and from an error."""

import json

import pytest

from ringward.cli.node_commands import grants

SCHEMA = """
entity user {}
entity folder {
  relation parent @folder
  relation viewer @user
  relation banned @user
  attribute public boolean
  attribute level integer
  permission view = (viewer or public or parent.view) not banned
}
"""


@pytest.fixture
def shared(ringward):
    ringward("schema", "write", "-", "--tenant", "shared", stdin=SCHEMA)
    ringward(
        "data", "write", "--tenant", "shared", *(f"folder:{n}#parent@folder:{n + 1}" for n in range(6)),
        "folder:0#viewer@user:ann until 2099-01-01T00:00Z", "folder:2#banned@user:eve", "folder:6$public|boolean:true",
    )  # fmt: skip
    return lambda *words, **options: ringward("grants", "--tenant", "shared", *words, **options)


def test_each_line_has_the_effect_the_relationship_and_the_notes(shared, monkeypatch):
    monkeypatch.setattr(grants, "_PAGE_SIZE", 2)
    assert shared("folder:0#view").output.splitlines() == [
        "grant  folder:0#viewer@user:ann  direct, bannable, until 2099-01-01T00:00:00Z",
        "ban    folder:2#banned@user:eve  via folder:1 > folder:2",
        "grant  folder:6 if public        via folder:1 > (4 more) > folder:6, bannable",
    ]
    *_, public = json.loads(shared("folder:0#view", "--json").output)
    assert (public["condition"], len(public["chain"])) == ("public", 6)
    private = shared("folder:0#view", "--subject", "user:ann", "--with", "folder:6$public|boolean:false")
    assert private.output == "grant  folder:0#viewer@user:ann  direct, bannable, required, until 2099-01-01T00:00:00Z\n"


def test_a_star_that_is_no_wildcard_is_not_listed_as_everyone(shared, ringward):
    ringward("data", "write", "--tenant", "shared", "folder:x#viewer@user:*", "folder:x#viewer@user:ann")
    assert shared("folder:x#view").output == "grant  folder:x#viewer@user:ann  direct, bannable\n"


def test_exit_codes_tell_nothing_from_denied_from_wrong(shared):
    assert shared("folder:unknown#view").output == ""
    denied = shared("folder:0#view", "--subject", "user:eve", "--json", code=1)
    assert (json.loads(denied.stdout), "folder:0#view@user:eve is denied" in denied.stderr) == ([], True)
    for words, hint in (
        (["folder:0#vew"], "no relation or permission 'vew'; did you mean"),
        (["foldr:0#view"], "did you mean"),
        (["folder:0#level"], "not a boolean"),
        (["folder:0#view", "--subject", "usr:ann"], "no entity type 'usr'; did you mean"),
        (["folder:0#view", "--subject", ""], "expected type:id"),
        (["folder:0#view@user:ann"], "pass the subject with --subject"),
        (["folder#view"], "such as document:plan#view"),
        (["folder:0"], "such as document:plan#view"),
    ):
        assert hint in shared(*words, code=2).stderr


def test_a_subject_sees_its_ban_or_how_long_its_access_would_remain(shared):
    denied = shared("folder:0#view", "--subject", "user:eve", code=1)
    assert (denied.stdout, denied.stderr.splitlines()[1]) == (
        "",
        "ban  folder:2#banned@user:eve  via folder:1 > folder:2",
    )
    given = ("--with", "folder:6$public|boolean:false", "--with", "folder:1#viewer@user:ann")
    *_, inherited = shared("folder:0#view", "--subject", "user:ann", *given).output.splitlines()
    assert inherited.endswith("via folder:1, bannable, without it access ends 2099-01-01T00:00:00Z")
