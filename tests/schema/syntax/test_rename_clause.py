"""The ``renamed from`` clause in the formatter, in partial writes, in several files and in syntax errors."""

import pytest

from ringward.model.errors import InvalidSchema, NotFound
from ringward.model.renames.names import Rename
from ringward.schema.compiler import compile_schema
from ringward.schema.syntax.partial import Partial, apply_partials
from ringward.tools.schemas.composition import ComposedSchema, SchemaFile
from ringward.tools.schemas.formatter import format_schema

OLD = """entity user {}
entity doc {
  relation viewer @user
  relation blocked @user // by support
  permission view = viewer not blocked
}
"""
LIVE = OLD.replace("blocked", "banned").replace("banned @user", "banned @user renamed from blocked")
RENAME = Rename("doc", "blocked", "banned")


def faults_of(text):
    with pytest.raises(InvalidSchema) as caught:
        compile_schema(text, all_errors=True)
    return caught.value.faults


def test_the_formatter_puts_single_spaces_into_the_clause():
    text = "entity a{relation r@a:*renamed \t from/*x*/q// y\nattribute n string[]/*z*/renamed  from\tm}"
    expected = (
        "entity a {\n  relation r @a:* renamed from /*x*/ q // y\n  attribute n string[] /*z*/ renamed from m\n}\n"
    )
    assert format_schema(text) == expected
    assert format_schema(expected) == expected


def test_partial_writes_start_keep_and_finish_a_rename():
    start = Partial(
        write=["relation banned @user renamed from blocked"],
        update=["permission view = viewer not banned"],
        delete=["blocked"],
    )
    started = apply_partials(OLD, {"doc": start})
    assert compile_schema(started) == compile_schema(LIVE)
    kept = apply_partials(started, {"doc": Partial(write=["relation owner @user"])})
    assert compile_schema(kept).renames == (RENAME,)
    finished = apply_partials(LIVE, {"doc": Partial(update=["relation banned @user"])})
    assert finished == OLD.replace("blocked", "banned")


@pytest.mark.parametrize("partial", [Partial(delete=["blocked"]), Partial(update=["relation blocked @user"])])
def test_a_partial_write_to_the_old_name_names_the_new_one(partial):
    with pytest.raises(NotFound, match="no member 'blocked'; it is renamed to 'banned'"):
        apply_partials(LIVE, {"doc": partial})


def test_an_extension_takes_the_clause():
    extension = SchemaFile("b.perm", "extend entity doc {\n  relation banned @doc renamed from blocked\n}")
    assert ComposedSchema([SchemaFile("a.perm", "entity doc {}"), extension]).compile().renames == (RENAME,)
    with pytest.raises(InvalidSchema, match="still declares") as caught:
        ComposedSchema([SchemaFile("a.perm", "entity doc { relation blocked @doc }"), extension]).compile()
    assert (caught.value.place, caught.value.column) == ("b.perm:2", 37)


@pytest.mark.parametrize(
    ("member", "hint"),
    [
        ("relation a @doc renamed b", "write `renamed from` and the old name"),
        ("attribute a string[] renamed", "write `renamed from` and the old name"),
        ("relation a @doc renamed /* why */ from b", "write `renamed from` and the old name"),
        ("relation a @doc renamed from", "the old name follows"),
        ("permission a = owner renamed from b", "a permission has no stored rows"),
        ("action a renamed from b = owner", "a permission has no stored rows"),
        ("relation a renamed from b @doc", "end the line"),
        ("relation a @doc renamed from b @doc#owner", "end the line"),
        ("relation a @doc renamed from b, c", "end the line"),
        ("relation a @doc renamed from doc#b", "end the line"),
        ("relation a @doc renamed from b renamed from c", "end the line"),
        ("relation a @doc\n renamed from b", "end the line"),
    ],
)
def test_a_misplaced_clause_is_one_error_with_a_hint(member, hint):
    (fault,) = faults_of(f"entity doc {{\n relation owner @doc\n {member}\n permission view = a or owner\n}}")
    assert hint in fault.hint
    assert hint in fault.advice


def test_an_entity_type_takes_no_clause():
    assert "only relations and attributes" in faults_of("entity doc renamed from file {}")[0].hint


@pytest.mark.parametrize("member", ["relation renamed", "permission p = a renamed", "renamed a @doc"])
def test_other_errors_near_the_word_do_not_mention_the_clause(member):
    assert "renamed from" not in faults_of(f"entity doc {{\n relation a @doc\n {member}\n}}")[0].explain()


def test_errors_after_a_broken_clause_are_found():
    faults = faults_of("entity doc {\n relation a @doc renamed b\n relation c @nobody renamed from d\n}")
    assert [each.line for each in faults] == [2, 3]


@pytest.mark.parametrize(
    "member",
    [
        "permission p = blocked",
        "permission p = parent.blocked",
        "permission p = up.banned",
        "permission p = @doc.blocked",
        "relation r @doc#blocked",
    ],
)
def test_a_use_of_an_old_name_names_the_new_one(member):
    renamed = "relation banned @doc renamed from blocked\n relation parent @doc renamed from up"
    (fault,) = faults_of(f"entity doc {{\n {renamed}\n {member}\n}}")
    assert "is renamed to" in fault.hint
