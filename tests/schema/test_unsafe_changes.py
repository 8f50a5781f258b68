"""Which changes of a schema would lift stored bans, or revive orphaned grants."""

import pytest

from ringward.schema.compiler import compile_schema
from ringward.schema.unsafe_changes import lifted_bans, revived_grants

SHEDS = """
entity user { relation suspended @user }
entity crew { relation member @user @bot  relation guest @user }
entity bot {}
entity yard { relation closed_to @user }
entity shed {
  relation yard @yard
  relation opener @user @crew#member
  relation barred @user @user:* @crew#member
  relation painter @user
  relation sloppy @user
  attribute sealed boolean
  attribute risk double
  permission open = opener not barred not yard.closed_to not sealed
  permission paint = (painter and calm(risk)) not sloppy
}
rule calm(risk double) { risk < 0.5 }
"""


def changed(*edits, text=SHEDS):
    for old, new in edits:
        assert old in text
        text = text.replace(old, new)
    return text


def patterns(find, before, after):
    return [kind.pattern for kind in find(compile_schema(before), compile_schema(after))]


WITHOUT_BARRED = ("relation barred @user @user:* @crew#member", "")


@pytest.mark.parametrize(
    ("edits", "lifted"),
    [
        ([("barred", "locked")], "shed#barred"),
        ([("barred", "locked"), ("permission open ", "permission enter ")], "shed#barred"),
        ([("barred @user @user:*", "barred @user:*")], "shed#barred@user"),
        ([("barred @user @user:*", "barred @user")], "shed#barred@user:*"),
        ([("barred @user @user:* @crew#member", "barred @user @user:*")], "shed#barred@crew#member"),
        ([("member @user @bot", "member @user")], "crew#member@bot"),
        ([("closed_to", "shut_to")], "yard#closed_to"),
        ([("relation yard", "relation court"), ("yard.closed", "court.closed")], "shed#yard"),
        ([("sealed", "closed")], "shed$sealed"),
        ([("risk", "danger")], "shed$risk"),
        ([WITHOUT_BARRED, ("not barred", "not sloppy")], "shed#barred"),
        ([WITHOUT_BARRED, ("not barred", "not @user.suspended")], "shed#barred"),
        ([(WITHOUT_BARRED[0], "permission barred = sloppy")], "shed#barred"),
        ([(WITHOUT_BARRED[0], "attribute barred boolean")], "shed#barred"),
        (
            [(WITHOUT_BARRED[0], "relation locked @user:* @crew#member renamed from barred"), ("t barred", "t locked")],
            "shed#barred@user",
        ),
    ],
)
def test_orphaning_a_ban_that_is_still_meant_lifts_it(edits, lifted):
    assert patterns(lifted_bans, SHEDS, changed(*edits)) == [lifted]


@pytest.mark.parametrize(
    "edits",
    [
        [(" not barred", "")],
        [(" not barred", ""), WITHOUT_BARRED],
        [(" not barred", ""), ("barred @user @user:*", "barred")],
        [(" not barred", ""), WITHOUT_BARRED, ("not sloppy", "not sloppy not @user.suspended")],
        [(" not barred", ""), WITHOUT_BARRED, ("sealed", "shut"), ("shut boolean", "shut boolean renamed from sealed")],
        [("barred", "locked"), ("@user:* @crew#member", "@user:* @crew#member renamed from barred")],
        [("opener @user @crew#member", "opener @user")],
        [("painter", "decorator")],
        [("risk double", "risk integer"), ("0.5", "1")],
    ],
)
def test_removing_an_exclusion_or_a_grant_lifts_no_ban_by_accident(edits):
    assert patterns(lifted_bans, SHEDS, changed(*edits)) == []


@pytest.mark.parametrize(
    ("edits", "revived"),
    [
        ([("  relation guest @user", "")], ["crew#guest"]),
        ([("opener @user @crew#member", "opener @user")], ["shed#opener@crew#member"]),
        ([("risk double", "risk integer"), ("0.5", "1")], ["shed$risk"]),
        ([("barred @user @user:*", "barred")], []),
        ([(" not sealed", ""), ("attribute sealed boolean", "")], []),
        ([(" not yard.closed_to", ""), ("relation yard @yard", "")], []),
        ([("opener not barred", "painter not barred")], []),
    ],
)
def test_rows_that_come_back_count_unless_they_only_deny(edits, revived):
    assert patterns(revived_grants, changed(*edits), SHEDS) == revived


def test_a_new_wildcard_revives_the_rows_of_that_id():
    assert patterns(revived_grants, SHEDS, changed(("opener @user", "opener @user @user:*"))) == ["shed#opener@user:*"]


def test_the_ban_of_an_excluded_permission_grants():
    after = changed(("permission paint", "permission snoop = painter not open\n  permission paint"))
    before = changed(("barred @user @user:*", "barred @user:*"), text=after)
    assert patterns(revived_grants, before, after) == ["shed#barred@user"]


def test_a_late_clause_revives_the_rows_of_its_old_name():
    forgotten = changed(("painter", "decorator"))
    late = changed(("decorator @user", "decorator @user renamed from painter"), text=forgotten)
    assert patterns(revived_grants, forgotten, late) == ["shed#painter"]
    wider = changed(("decorator @user", "decorator @user @bot"), text=late)
    assert patterns(revived_grants, forgotten, wider) == ["shed#painter", "shed#decorator@bot"]
