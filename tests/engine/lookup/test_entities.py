"""Tests the results and the read cost of entity lookups."""

from __future__ import annotations

from collections.abc import Mapping, Set
from contextlib import aclosing

import pytest

import ringward.engine.lookup.entities
from ringward.engine.lookup.entities import lookup_entities
from ringward.engine.plan import Plan
from ringward.model.attributes import Attribute
from ringward.model.check import NO_CONTEXT, Context
from ringward.model.errors import DepthExhausted, LimitExceeded, NotFound, RuleFailed
from ringward.model.lookup import EntitiesRequest
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from ringward.storage.reads import EntitiesHolding
from tests.support.memory_reader import MemoryReader

SCHEMA = """
entity user {}

entity group {
  relation member @user @group#member
}

entity folder {
  relation parent @folder
  relation viewer @user @group#member
  relation blocked @user
  permission view = viewer or parent.view
  permission open = (viewer or parent.open) not blocked
}

entity doc {
  relation parent @folder
  relation owner @user
  relation viewer @user @group#member
  relation blocked @user @group#member
  relation cleared @user
  attribute public boolean
  attribute size integer
  permission edit = owner
  permission view = (edit or viewer or parent.view) not blocked
  permission sign = view and cleared
  permission read = view or public
  permission small_ones = view and small(size)
  permission tiny_ones = tiny(size)
  permission odd_ones = odd(size)
  permission own_or_odd = owner or odd(size)
  permission opened = parent.open
  permission twice = parent.view or parent.open
  permission up = down or owner
  permission down = up or viewer
}

rule small(size integer) { size < 10 }
rule tiny(size integer) { size > 0 && size < 3 }
rule odd(size integer) { context.data.absent == size }
"""

PLAN = Plan(compile_schema(SCHEMA))
NO_SCOPE: Mapping[str, Set[str]] = {}


def store(*rows: str, attributes: tuple[str, ...] = ()) -> MemoryReader:
    return MemoryReader(map(RelationTuple.parse, rows), map(Attribute.parse, attributes))


async def found(
    reader: MemoryReader,
    permission: str,
    *,
    kind: str = "doc",
    subject: str = "user:u",
    context: Context = NO_CONTEXT,
    scope: Mapping[str, Set[str]] = NO_SCOPE,
    beyond: str = "",
    depth: int = 100,
) -> str:
    """The ids, joined by blanks."""
    request = EntitiesRequest("t1", kind, permission, SubjectRef.parse(subject), depth, scope, beyond, context=context)
    return " ".join([one async for one in lookup_entities(reader, PLAN, Snapshot.at_commit(1), request, about=100)])


class TestWhatIsFound:
    async def test_entities_reached_through_groups_and_folders_are_ordered_by_id(self) -> None:
        reader = store(
            "group:inner#member@user:u",
            "group:outer#member@group:inner#member",
            "folder:top#viewer@group:outer#member",
            "folder:sub#parent@folder:top",
            "doc:b#parent@folder:sub",
            "doc:c#parent@folder:top",
            "doc:a#viewer@group:inner#member",
            "doc:d#owner@user:u",
            "doc:e#owner@user:v",
        )
        assert await found(reader, "view") == "a b c d"
        assert await found(reader, "view", kind="folder") == "sub top"
        assert await found(reader, "member", kind="group") == "inner outer"

    async def test_excluded_entities_are_omitted_without_a_check(self) -> None:
        reader = store(
            "doc:a#owner@user:u",
            "doc:b#owner@user:u",
            "doc:c#owner@user:u",
            "doc:b#blocked@user:u",
            "doc:c#blocked@group:g#member",
            "group:g#member@user:u",
        )
        assert await found(reader, "view") == "a"
        assert reader.batches == []

    async def test_one_listing_batch_per_nesting_level_plus_one_for_the_result(self) -> None:
        reader = store(
            "group:inner#member@user:u",
            "group:outer#member@group:inner#member",
            "folder:top#viewer@group:outer#member",
            "folder:sub#parent@folder:top",
            *(f"doc:{n}#parent@folder:sub" for n in range(40)),
            "doc:7#blocked@user:u",
        )
        assert len((await found(reader, "view")).split()) == 39
        assert len(reader.listings) == 6  # groups, their groups, folders, their folders, none below; the documents
        assert reader.batches == []

    async def test_an_intermediate_entity_shared_by_two_rules_is_listed_once(self) -> None:
        reader = store("folder:top#viewer@user:u", "folder:sub#parent@folder:top", "doc:a#parent@folder:sub")
        assert await found(reader, "twice") == "a"
        below = [
            listing.subject_ids
            for listing in reader.listings[-1]
            if isinstance(listing, EntitiesHolding) and (listing.entity_type, listing.relation) == ("doc", "parent")
        ]
        assert sorted(one for ids in below for one in ids) == ["sub", "top"]

    async def test_a_large_exclusion_set_is_listed_only_as_far_as_needed(self) -> None:
        owned = [f"doc:{n:03}#owner@user:u" for n in range(80)]
        blocked = [f"doc:{n:03}-{k}#blocked@user:u" for n in range(400) for k in range(3)]
        reader = store(*owned, *blocked, "doc:079#blocked@user:u")
        list_ids, listed = reader.list_ids, []

        async def recording(*arguments, **options):
            ranges = await list_ids(*arguments, **options)
            listed.extend(one for part in ranges for one in part.ids)
            return ranges

        reader.list_ids = recording
        assert (await found(reader, "view")).split() == [f"{n:03}" for n in range(79)]
        assert reader.batches == []
        assert max(listed) < "160"  # less than twice as far as the last candidate

    async def test_an_intersection_needs_both_sides(self) -> None:
        reader = store("doc:a#owner@user:u", "doc:b#owner@user:u", "doc:b#cleared@user:u", "doc:c#cleared@user:u")
        assert await found(reader, "sign") == "b"
        assert reader.batches == []

    async def test_a_true_attribute_allows_all_subjects_and_context_overrides_it(self) -> None:
        reader = store(attributes=("doc:a$public|boolean:true", "doc:b$public|boolean:false"))
        assert await found(reader, "read", subject="user:anybody") == "a"
        swapped = Context(
            attributes=(Attribute.parse("doc:a$public|boolean:false"), Attribute.parse("doc:b$public|boolean:true"))
        )
        assert await found(reader, "read", context=swapped) == "b"

    async def test_a_rule_filters_the_candidates_of_the_other_operand(self) -> None:
        reader = store("doc:a#owner@user:u", "doc:b#owner@user:u", attributes=("doc:b$size|integer:99",))
        assert await found(reader, "small_ones") == "a"

    async def test_a_rule_false_for_zero_values_considers_entities_with_its_attributes(self) -> None:
        reader = store("doc:c#owner@user:v", attributes=("doc:a$size|integer:1", "doc:b$size|integer:5"))
        assert await found(reader, "tiny_ones") == "a"

    async def test_a_rule_true_for_zero_values_considers_all_entities(self) -> None:
        context = Context(data={"absent": 0.0})
        reader = store("doc:c#owner@user:v", attributes=("doc:a$size|integer:1",))
        assert await found(reader, "odd_ones", context=context) == "c"

    async def test_an_exclusion_on_an_intermediate_folder_stops_traversal(self) -> None:
        reader = store(
            "folder:top#viewer@user:u",
            "folder:shut#parent@folder:top",
            "folder:shut#blocked@user:u",
            "folder:below#parent@folder:shut",
            "doc:a#parent@folder:top",
            "doc:b#parent@folder:shut",
            "doc:c#parent@folder:below",
        )
        assert await found(reader, "opened") == "a"

    async def test_cyclic_groups_terminate(self) -> None:
        reader = store("group:a#member@group:b#member", "group:b#member@group:a#member", "group:b#member@user:u")
        assert await found(reader, "member", kind="group") == "a b"

    async def test_cyclic_permissions_terminate(self) -> None:
        assert await found(store("doc:a#owner@user:u", "doc:b#viewer@user:u"), "up") == "a b"

    async def test_a_userset_contains_itself(self) -> None:
        reader = store("doc:a#viewer@group:g#member", "group:outer#member@group:g#member")
        assert await found(reader, "view", subject="group:g#member") == "a"
        assert await found(reader, "member", kind="group", subject="group:g#member") == "g outer"
        assert await found(reader, "edit", subject="doc:x#edit") == "x"

    async def test_contextual_tuples_apply(self) -> None:
        reader = store("doc:a#parent@folder:f")
        fitting = Context(tuples=(RelationTuple.parse("folder:f#viewer@user:u"),))
        assert await found(reader, "view", context=fitting) == "a"
        rows = ("doc:b#parent@folder:f", "folder:f#viewer@user:u")
        context = Context(tuples=tuple(map(RelationTuple.parse, rows)))
        assert await found(reader, "view", context=context) == "a b"

    async def test_stored_data_the_schema_disallows_is_ignored_with_any_context(self) -> None:
        reader = store("doc:a#owner@group:g#member", "doc:b#owner@robot:r")
        context = Context(tuples=(RelationTuple.parse("doc:x#viewer@group:x#member"),))
        assert await found(reader, "view", subject="group:g#member", context=context) == ""
        assert await found(reader, "view", subject="robot:r", context=context) == ""

    async def test_an_unknown_subject_type_finds_nothing_without_reading(self) -> None:
        reader = store("doc:a#owner@user:u")
        assert await found(reader, "view", subject="robot:u") == ""
        assert reader.listings == []

    async def test_lookup_resumes_after_an_id(self) -> None:
        reader = store(*(f"doc:{name}#owner@user:u" for name in "abcd"))
        assert await found(reader, "view", beyond="b") == "c d"
        assert await found(reader, "view", beyond="bb") == "c d"
        assert await found(reader, "view", beyond="d") == ""

    async def test_a_long_list_is_found_window_by_window(self) -> None:
        names = [f"{number:04}" for number in range(3000)]
        reader = store(*(f"doc:{name}#owner@user:u" for name in names), "doc:0007#blocked@user:u")
        assert (await found(reader, "view")).split() == [name for name in names if name != "0007"]

    async def test_closing_early_skips_the_remaining_reads(self) -> None:
        reader = store(*(f"doc:{number:04}#owner@user:u" for number in range(3000)))
        request = EntitiesRequest("t1", "doc", "edit", SubjectRef("user", "u"), 100)
        async with aclosing(lookup_entities(reader, PLAN, Snapshot.at_commit(1), request, about=100)) as ids:
            assert await anext(ids) == "0000"
        assert len(reader.listings) == 1


class TestScope:
    ROWS = (
        "folder:f#viewer@user:u",
        "folder:g#viewer@user:u",
        "doc:a#parent@folder:f",
        "doc:b#parent@folder:g",
        "doc:c#owner@user:u",
        "doc:c#blocked@user:u",
    )

    async def test_scope_restricts_result_ids(self) -> None:
        assert await found(store(*self.ROWS), "view", scope={"doc": {"b", "c", "x"}}) == "b"
        assert await found(store(*self.ROWS), "view", scope={"doc": set()}) == ""

    async def test_scope_restricts_intermediate_ids(self) -> None:
        assert await found(store(*self.ROWS), "view", scope={"folder": {"f"}}) == "a"
        assert await found(store(*self.ROWS), "view", kind="folder", scope={"folder": {"g"}}) == "g"
        assert await found(store(*self.ROWS), "view", scope={"folder": {"f", "g"}, "doc": {"b"}}) == "b"

    async def test_types_absent_from_the_scope_are_unrestricted(self) -> None:
        assert await found(store(*self.ROWS), "view", scope={"user": {"nobody"}}) == "a b"

    async def test_scope_never_hides_an_exclusion(self) -> None:
        rows = ("doc:a#owner@user:u", "doc:a#blocked@group:g#member", "group:g#member@user:u")
        assert await found(store(*rows), "view", scope={"group": {"other"}}) == ""

    async def test_an_exclusion_through_a_path_outside_the_scope_still_applies(self) -> None:
        plan = Plan(
            compile_schema("""
            entity user {}
            entity org { relation member @user }
            entity doc {
              relation org @org
              relation viewer @user
              relation banned @user
              permission m = org.member
              permission view = (viewer or m) not (m and banned)
            }
            """)
        )
        reader = store(
            "org:o1#member@user:u",
            "doc:1#org@org:o1",
            "doc:1#viewer@user:u",
            "doc:1#banned@user:u",
            "doc:2#viewer@user:u",
        )
        for scope in ({"org": {"o2"}}, {"org": {"o1"}}, {}):
            request = EntitiesRequest("t1", "doc", "view", SubjectRef("user", "u"), 100, scope=scope)
            ids = lookup_entities(reader, plan, Snapshot.at_commit(1), request, about=100)
            assert [one async for one in ids] == ["2"], scope


class TestFailures:
    async def test_unknown_names_are_refused(self) -> None:
        with pytest.raises(NotFound, match="'nothing'"):
            await found(store(), "nothing")
        with pytest.raises(NotFound, match="'ghost'"):
            await found(store(), "view", kind="ghost")

    async def test_a_rule_failure_ends_the_list_at_the_failing_entity(self) -> None:
        reader = store(*(f"doc:{one}#owner@user:u" for one in "abd"), attributes=("doc:c$size|integer:1",))
        request = EntitiesRequest("t1", "doc", "own_or_odd", SubjectRef.parse("user:u"), 100, NO_SCOPE, "")
        async with aclosing(lookup_entities(reader, PLAN, Snapshot.at_commit(1), request, about=100)) as ids:
            assert [await anext(ids), await anext(ids)] == ["a", "b"]
            with pytest.raises(RuleFailed, match="absent"):
                await anext(ids)
        assert await found(reader, "own_or_odd", beyond="c") == "d"

    async def test_a_check_that_runs_out_of_depth_is_no_denial(self) -> None:
        rows = [f"folder:{n}#parent@folder:{n + 1}" for n in range(20)]
        reader = store("doc:a#parent@folder:0", "folder:20#viewer@user:u", *rows)
        assert await found(reader, "opened") == "a"
        with pytest.raises(DepthExhausted):
            await found(reader, "opened", depth=3)

    async def test_traversing_too_many_entities_fails(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(ringward.engine.lookup.entities, "MAX_IDS", 10)
        reader = store(*(f"folder:{n}#viewer@user:u" for n in range(11)))
        with pytest.raises(LimitExceeded, match="more than 10"):
            await found(reader, "view")
