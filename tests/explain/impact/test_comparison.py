"""What a comparison reports for typical edits, and at its limits."""

from __future__ import annotations

import pytest

from ringward.engine.lookup import equations
from ringward.engine.plan import Plan
from ringward.explain.impact import bitsets, comparison, lookup
from ringward.model.attributes import Attribute
from ringward.model.tuples import RelationTuple
from ringward.schema.compiler import compile_schema
from ringward.storage.reads import SubjectsHeld
from tests.explain.impact.comparing import compared
from tests.support.memory_reader import MemoryReader

SCHEMA = """
entity user { attribute admin boolean }
entity team { relation member @user }
entity folder {
  relation viewer @user @team#member
  relation guest @user @team#member
  permission view = viewer
}
entity doc {
  relation folder @folder
  relation owner @user
  relation banned @user
  attribute public boolean
  permission edit = owner
  permission view = (edit or folder.view) not banned
}
rule safe(public boolean) { !has(context.data.risk) }
"""
ROWS = [
    *(f"team:staff#member@user:{name}" for name in ("eve", *"abcdefghi")),
    *(f"doc:{number}#folder@folder:top" for number in range(20)),
    *("folder:top#viewer@team:staff#member", "folder:top#guest@team:empty#member"),
    *("doc:1#banned@user:eve", "doc:2#owner@user:ann"),
]
WITH_GUESTS = "entity guest {}" + SCHEMA.replace("= (edit or", "= (edit or public or")
CONTEXT = "; these checks need context data, or fail"


@pytest.fixture
def reader():
    attributes = map(Attribute.parse, ("doc:1$public|boolean:true", "user:root$admin|boolean:true"))
    return MemoryReader(map(RelationTuple.parse, ROWS), attributes)


async def edited(reader, old, new, schema=SCHEMA):
    assert old in schema
    return await compared(reader, Plan(compile_schema(schema)), Plan(compile_schema(schema.replace(old, new))))


@pytest.mark.parametrize(
    ("old", "new", "line"),
    [
        (" not banned", "", "widens: 1 user gains it on 1 doc, such as eve on doc:1"),
        ("viewer @user @team#member", "viewer @user", "narrows: 10 users lose it on 20 docs, such as eve on doc:0"),
        ("= owner", "= owner or banned", "unchanged for the stored data"),
        ("= viewer", "= viewer or guest", "widens: 1 team#member userset gains it on 20 docs, such as empty on doc:0"),
        ("= owner", "= owner and safe(public)", f"unknown: 1 user may lose it on 1 doc, such as ann on doc:2{CONTEXT}"),
        (
            "= owner",
            "= owner or @user.admin",
            "widens: 1 user gains it on 20 docs and every doc without stored data, such as root on doc:0",
        ),
        (
            "view = (",
            "read = (",
            "narrows: 11 users lose it on 20 docs, such as eve on doc:0 (it is removed, so its checks fail)",
        ),
    ],
)
async def test_an_edit_is_summed_up(reader, old, new, line):
    assert (await edited(reader, old, new))["doc.view"].summary == [line]


async def test_a_changed_rule_on_context_is_unknown_though_it_holds_without_context(reader):
    schema = SCHEMA.replace("= owner", "= owner and safe(public)")
    impact = (await edited(reader, "data.risk", "data.danger", schema))["doc.view"]
    assert impact.summary == [f"unknown: 1 user may gain or lose it on 1 doc, such as ann on doc:2{CONTEXT}"]
    assert (impact.may_widen, impact.may_narrow) == (True, True)


@pytest.mark.parametrize(
    ("allows", "removed", "added"),
    [
        ("public", "narrows: every guest loses it", "widens: every guest gains it"),
        ("(public and safe(public))", "unknown: every guest may lose it", "unknown: every guest may gain it"),
        ("(public and owner)", None, None),
    ],
)
async def test_what_attributes_and_rules_allow_comes_and_goes_with_a_type(reader, allows, removed, added):
    with_guests = WITH_GUESTS.replace("or public or", f"or {allows} or")
    plans = [Plan(compile_schema(text)) for text in (with_guests, with_guests.replace("entity guest {}", ""))]
    for sides, words, directions in ((plans, removed, (False, True)), (plans[::-1], added, (True, False))):
        report = await compared(reader, *sides)
        view = report["doc.view"]
        line = f"{words} on 1 doc, such as doc:1{CONTEXT if 'safe' in allows else ''}"
        assert view.summary == [line if words else "unchanged for the stored data"]
        assert (view.may_widen, view.may_narrow) == (directions if words else (False, False))
        assert report["doc.edit"].summary == ["unchanged"]


async def test_a_removed_type_loses_a_permission_that_is_edited_too(reader):
    draft = WITH_GUESTS.replace("entity guest {}", "").replace(" not banned", "")
    report = await compared(reader, Plan(compile_schema(WITH_GUESTS)), Plan(compile_schema(draft)))
    assert report["doc.view"].summary == [
        "widens: 1 user gains it on 1 doc, such as eve on doc:1",
        "narrows: every guest loses it on 1 doc, such as doc:1",
    ]


async def test_a_public_document_is_gained_by_the_other_users_and_by_other_types(reader):
    assert (await edited(reader, "= owner", "= owner or public"))["doc.view"].summary == [
        "widens: every user but 10 gains it on 1 doc, such as doc:1",
        "widens: every subject of another type gains it on 1 doc, such as doc:1",
    ]


async def test_the_line_of_one_type_does_not_hide_that_other_types_gain_too(reader):
    stored = "entity user {} entity bot {} entity doc {\n attribute public boolean\n permission view = public\n}"
    draft = (
        stored.replace("= public", "= public or open(public)") + "entity guest {} rule open(public boolean) { true }"
    )
    report = await compared(reader, Plan(compile_schema(stored)), Plan(compile_schema(draft)))
    assert [line.split(" it on ")[0] for line in report["doc.view"].summary] == [
        "widens: every guest gains",
        "widens: every subject of another type gains",
    ]


async def test_a_new_type_does_not_hide_that_a_new_permission_allows_every_subject(reader):
    draft = WITH_GUESTS.replace("entity doc {", "entity doc { permission peek = public\n")
    report = await compared(reader, Plan(compile_schema(SCHEMA)), Plan(compile_schema(draft)))
    assert report["doc.peek"].summary == ["widens: every subject gains it on 1 doc, such as doc:1 (it is new)"]


async def test_reordered_operands_need_no_read(reader):
    report = await edited(reader, "edit or folder.view", "folder.view or edit")
    assert [impact.summary for impact in report.values()] == [["unchanged"]] * 3
    assert reader.batches == reader.listings == []


async def test_a_shared_team_is_read_once_for_all_batches_and_both_schemas(reader, monkeypatch):
    monkeypatch.setattr(comparison, "_PLACES_PER_BATCH", 3)
    await edited(reader, " not banned", "")
    assert sum(batch.count(SubjectsHeld("team", "staff", "member", "user", "")) for batch in reader.listings) == 1


async def test_entities_with_equal_rows_are_solved_once(reader):
    assert (await edited(reader, "= viewer", "= guest"))["doc.view"].changes[0].entities == 20
    listed = {one.entity_id for batch in reader.listings for one in batch if getattr(one, "relation", "") == "owner"}
    assert listed == {"0", "1", "2", ""}


async def test_entities_that_differ_beyond_their_first_subjects_are_not_alike():
    rows = [f"doc:{doc}#banned@user:{user}" for doc in "ab" for user in (*range(40), f"z{doc}")]
    report = await edited(MemoryReader(map(RelationTuple.parse, rows)), "= owner", "= banned")
    assert report["doc.edit"].changes[0].subjects == 42


async def test_a_batch_that_is_too_large_is_split(reader, monkeypatch):
    whole = await edited(reader, " not banned", "")
    monkeypatch.setattr(equations, "MAX_PLACES", 10)
    assert await edited(reader, " not banned", "") == whole


@pytest.mark.parametrize(
    ("module", "limit"),
    [(equations, "MAX_PLACES"), (comparison, "MAX_ENTITIES"), (bitsets, "MAX_SUBJECTS"), (lookup, "MAX_BATCH_BYTES")],
)
async def test_what_lies_beyond_a_limit_is_unknown(reader, monkeypatch, module, limit):
    monkeypatch.setattr(module, limit, 2)
    report = await edited(reader, "= owner", "= owner or banned")
    (line,) = report["doc.view"].summary
    assert line.startswith("unknown: not all docs were compared, because ")
    assert (report["doc.view"].may_widen, report["doc.view"].may_narrow) == (True, True)
    assert report["folder.view"].summary == ["unchanged"]
