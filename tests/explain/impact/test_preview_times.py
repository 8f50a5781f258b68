"""A preview covers the later starts and ends of all relationships that matter, and of no others."""

from __future__ import annotations

import pytest

from ringward.explain.impact import reach
from ringward.explain.impact.comparison import AccessComparison
from ringward.explain.impact.data import TenantSnapshot
from tests.explain.impact.previewing import change, tenant_with

SCHEMA = """
entity user {
  relation paused @user
}
entity group { relation member @user }
entity other {
  relation owner @user
  permission own = owner
}
entity folder { relation viewer @user @user:* @group#member }
entity doc {
  relation folder @folder
  relation editor @user
  relation banned @user
  permission view = folder.viewer
  permission edit = editor not (banned or @user.paused)
}
"""
SOON = "2040-01-01T00:00:00Z"
LATER = "2041-01-01T00:00:00Z"
MOVE = change("doc:1#folder@folder:f", delete=["doc:1#folder"])
EDITOR = change("doc:1#editor@user:eve")
EVE = f"widens: 1 user gains it on 1 doc as of {LATER}, such as eve on doc:1"
DOCS = [f"doc:x{number}#folder@folder:f" for number in range(5)]


def guests(form, word="until"):
    return [f"{form.format(number)} {word} 2040-01-01T00:{number}:00Z" for number in range(10, 40)]


@pytest.mark.parametrize(
    ("rows", "request_"),
    [
        ([f"folder:f#viewer@user:eve from {LATER}"], MOVE),
        ([f"folder:f#viewer@group:g#member from {SOON}", f"group:g#member@user:eve from {LATER}"], MOVE),
        (["folder:f#viewer@user:eve", f"folder:e#viewer@user:eve until {LATER}", "doc:1#folder@folder:e"], MOVE),
        ([f"doc:1#banned@user:eve until {LATER}"], EDITOR),
        ([f"user:eve#paused@user:eve until {LATER}"], EDITOR),
        ([f"doc:1#folder@folder:f from {LATER}"], change("folder:f#viewer@user:eve")),
        ([f"doc:1#editor@user:eve from {LATER}", "user:eve#paused@user:eve"], change(delete=["user:eve#paused"])),
    ],
)
async def test_a_gain_that_waits_for_another_relationship_is_found(rows, request_):
    async with tenant_with(SCHEMA, "other:1#owner@user:ann", *rows) as tenant:
        assert [lines[-1] for lines in (await tenant.changes(request_)).values()] == [EVE]


async def test_a_move_to_a_folder_that_becomes_public_is_a_gain():
    async with tenant_with(SCHEMA, f"folder:f#viewer@user:* from {SOON}") as tenant:
        assert await tenant.changes(MOVE) == {
            "doc.view": [f"widens: every user gains it on 1 doc as of {SOON}, such as doc:1"]
        }


@pytest.mark.parametrize(
    ("rows", "request_", "line"),
    [
        ([], change(*guests("folder:f#viewer@user:{}")), "widens: 30 users gain it on 5 docs"),
        (guests("folder:f#viewer@user:{}"), change(delete=["folder:f#viewer"]), "narrows: 30 users lose it on 5 docs"),
        (guests("folder:f#viewer@user:{}"), change("folder:f#viewer@user:eve"), "widens: 1 user gains it on 5 docs"),
        (guests("folder:f#viewer@user:{}"), MOVE, "widens: 30 users gain it on 1 doc"),
        (["group:39#member@user:eve"], change(*guests("folder:f#viewer@group:{}#member")), "widens: 1 user gains it"),
    ],
)
async def test_the_ends_of_many_guests_are_decided_without_comparing_the_entities_again(
    monkeypatch, rows, request_, line
):
    scanned = []
    group_alike = TenantSnapshot.group_alike

    async def counted(self, kind, ids, **options):
        scanned.append(options["target"])
        return await group_alike(self, kind, ids, **options)

    monkeypatch.setattr(TenantSnapshot, "group_alike", counted)
    async with tenant_with(SCHEMA, *DOCS, *rows) as tenant:
        found = await tenant.changes(request_)
    assert [(name, [each[: len(line)] for each in lines]) for name, lines in found.items()] == [("doc.view", [line])]
    assert len(scanned) == len(set(scanned))


async def test_unrelated_times_are_not_compared(monkeypatch):
    runs = []
    run = AccessComparison.run
    monkeypatch.setattr(AccessComparison, "run", lambda self: runs.append(self) or run(self))
    forms = ("other:1#owner@user:{}", "folder:far#viewer@group:{}#member", "doc:2#folder@folder:{}")
    async with tenant_with(SCHEMA, *(row for form in forms for row in guests(form, "from"))) as tenant:
        assert await tenant.changes(MOVE) == {}
    assert len(runs) == 1


async def test_the_summary_names_only_the_first_of_many_later_times():
    async with tenant_with(SCHEMA, *DOCS) as tenant:
        found = (await tenant.preview(change(*guests("folder:f#viewer@user:{}", "from"))))["doc.view"]
    assert (len(found.changes), len(found.summary)) == (30, 4)
    assert found.summary[-1] == "widens: also at 27 later times, up to 2040-01-01T00:39:00Z"


async def test_a_limit_leaves_unknown_only_what_the_change_can_do(monkeypatch):
    monkeypatch.setattr(reach, "MAX_REACHED", 0)
    async with tenant_with(SCHEMA, *DOCS, *guests("folder:f#viewer@user:{}")) as tenant:
        found = await tenant.preview(change(delete=["folder:f#viewer"]))
    assert {name: (one.may_widen, one.may_narrow) for name, one in found.items() if one.incomplete} == {
        "doc.view": (False, True)
    }
