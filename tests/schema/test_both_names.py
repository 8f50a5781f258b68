"""A live rename in the wire form, in generated types, and in the rows that a version orphans, revives or copies."""

import pytest
from hypothesis import given

from ringward.api.convert_schema import schema_to_proto
from ringward.schema.compiler import compile_schema
from ringward.schema.orphans import copied_kinds, new_wildcards, orphaned_kinds, rename_hint, revived_kinds
from ringward.schema.rename_steps import RenameEffect, rename_steps
from ringward.tools.client.schema_text import print_definition
from ringward.tools.schemas.codegen import typescript
from tests.support.generated_schemas import schemas
from tests.support.renamed_schemas import BOTH, LIVE, NEITHER, NEW, OLD


def patterns(kinds, before, after):
    return [kind.pattern for kind in kinds(compile_schema(before), compile_schema(after))]


def test_the_wire_form_has_both_names():
    text = print_definition(schema_to_proto(compile_schema(LIVE)))
    assert "relation blocked @user @team#people @team#member\n" in text
    assert "relation member @user\n" in text
    assert "attribute public boolean\n" in text
    assert "permission view = (viewer or open) not (banned or blocked)\n" in text
    assert schema_to_proto(compile_schema(LIVE), old_names=False) == schema_to_proto(compile_schema(NEW))


def test_typescript_has_the_old_names_as_deprecated():
    source = typescript.render(compile_schema(LIVE))
    assert '/** @deprecated Renamed to `banned`. */\n      blocked: ["user", "team#people", "team#member"],' in source
    assert '/** @deprecated Renamed to `open`. */\n      public: "boolean",' in source
    assert source.count("@deprecated") == 3


@given(schemas())
def test_the_wire_form_is_that_of_a_valid_schema(text):
    schema = compile_schema(text)
    listed = compile_schema(print_definition(schema_to_proto(schema)))
    for rename in schema.renames:
        entity = listed.entities[rename.entity_type]
        members = entity.attributes if rename.is_attribute else entity.relations
        assert members[rename.old] == members[rename.new]


@pytest.mark.parametrize(
    ("before", "after", "effects"),
    [
        (OLD, LIVE, {RenameEffect.STARTS}),
        (LIVE, LIVE, set()),
        (LIVE, NEW, {RenameEffect.FINISHES}),
        (LIVE, OLD, {RenameEffect.ROLLS_BACK}),
        (LIVE, BOTH, {RenameEffect.SPLITS}),
        (LIVE, NEITHER, {RenameEffect.IS_REFUSED}),
    ],
)
def test_no_step_of_a_rename_orphans_or_revives_rows(before, after, effects):
    assert {step.effect for step in rename_steps(compile_schema(before), compile_schema(after))} == effects
    assert patterns(orphaned_kinds, before, after) == []
    assert patterns(revived_kinds, before, after) == []
    assert bool(patterns(copied_kinds, before, after)) == (before == OLD)


def test_the_clause_of_a_finished_rename_copies_the_rows_of_the_new_name():
    assert {"doc#banned", "doc#viewer@team#people", "doc$open", "team#people"} < {*patterns(copied_kinds, NEW, LIVE)}


def test_usersets_are_copied_and_no_row_is_counted_twice():
    assert patterns(copied_kinds, OLD, LIVE) == ["doc#blocked", "doc#viewer@team#member", "doc$public", "team#member"]


@pytest.mark.parametrize(
    ("before", "after", "orphaned"),
    [
        (OLD, LIVE.replace("banned @user @team#people", "banned @user"), "doc#blocked@team#member"),
        (OLD, LIVE.replace("banned @user", "banned"), "doc#blocked@user"),
        (LIVE, NEW.replace("banned @user", "banned"), "doc#banned@user"),
        (LIVE, OLD.replace("blocked @user", "blocked"), "doc#banned@user"),
        (LIVE, BOTH.replace("banned @user", "banned"), "doc#banned@user"),
        (OLD, LIVE.replace("open boolean", "open string").replace(" or open", ""), "doc$public"),
    ],
)
def test_rows_that_the_renamed_member_does_not_admit_are_orphans(before, after, orphaned):
    (kind,) = orphaned_kinds(compile_schema(before), compile_schema(after))
    assert (kind.pattern, rename_hint(kind)) == (orphaned, "")


def test_rows_that_start_counting_are_found_under_their_stored_name():
    wider = LIVE.replace("banned @user", "banned @user @user:* @team")
    assert patterns(revived_kinds, OLD, wider) == ["doc#blocked@team", "doc#blocked@user:*"]
    assert patterns(new_wildcards, OLD, wider) == ["doc#blocked@user:*"]
    assert patterns(new_wildcards, OLD.replace("blocked @user", "blocked @user @user:*"), wider) == []


def test_a_clause_that_comes_too_late_revives_the_old_rows():
    assert "doc#blocked" in patterns(revived_kinds, NEW, LIVE)
