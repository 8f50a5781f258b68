"""The kinds of rows that stop counting under a new schema."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from ringward.model.tuples import RelationTuple
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.orphans import DataKind, new_wildcards, orphaned_kinds

SUBJECTS = ("user:ann", "user:*", "team:a", "team:*", "team:a#member")
ROWS = [RelationTuple.parse(f"doc:1#viewer@{subject}") for subject in SUBJECTS]
TARGETS = st.lists(st.sampled_from(["@user", "@user:*", "@team", "@team:*", "@team#member"]))


def schema_with(targets: list[str]) -> CompiledSchema:
    relation = f"relation viewer {' '.join(targets)}" if targets else ""
    return compile_schema(f"entity user {{}} entity team {{ relation member @user }} entity doc {{ {relation} }}")


def is_found(kind: DataKind, row: RelationTuple) -> bool:
    wanted = (kind.subject_type, kind.subject_id, kind.subject_relation)
    return all(part in ("", own) for part, own in zip(wanted, row.subject, strict=True)) and kind.includes(row)


@given(TARGETS, TARGETS)
def test_each_row_that_stops_counting_or_becomes_a_wildcard_is_of_one_kind(old: list[str], new: list[str]) -> None:
    schemas = schema_with(old), schema_with(new)
    for row in ROWS:
        counted, counts = (each.entities["doc"].admits("viewer", row.subject) for each in schemas)
        was_all, is_all = (each.entities["doc"].is_wildcard("viewer", row.subject) for each in schemas)
        is_lost = (counted and not counts) or (was_all and not is_all)
        assert sum(is_found(kind, row) for kind in orphaned_kinds(*schemas)) == is_lost
        assert sum(is_found(kind, row) for kind in new_wildcards(*schemas)) == (is_all and not was_all)
