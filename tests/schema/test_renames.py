"""The ``renamed from`` clause: what it compiles to, and what is refused."""

import pytest

from ringward.model.attributes import Attribute
from ringward.model.errors import InvalidSchema, NotFound
from ringward.model.renames.names import Rename
from ringward.model.tuples import RelationTuple
from ringward.schema.admission import admit_attribute, admit_tuple
from ringward.schema.compiler import compile_schema
from ringward.schema.syntax.parser import parse_schema
from ringward.schema.syntax.printer import print_schema

RENAMED = """
entity user {}
entity team { relation people @user renamed from member }
entity doc {
    relation banned @user @team#people renamed from blocked
    attribute tags string[] renamed  from labels
}
"""


def with_members(*members):
    return "entity user {}\nentity doc {\n" + "\n".join(members) + "\n}"


def test_relations_and_attributes_take_the_clause():
    schema = compile_schema(RENAMED)
    assert schema.renames == (
        Rename("doc", "blocked", "banned"),
        Rename("doc", "labels", "tags", is_attribute=True),
        Rename("team", "member", "people"),
    )
    assert list(schema.entities["doc"].relations) == ["banned"]


def test_the_canonical_text_keeps_the_clause():
    assert compile_schema(print_schema(parse_schema(RENAMED))) == compile_schema(RENAMED)


def test_each_of_the_two_words_is_still_a_name():
    text = with_members("relation renamed @user", "relation from @user", "permission view = renamed or from")
    assert compile_schema(text).renames == ()
    schema = compile_schema(with_members("relation renamed @user renamed from from"))
    assert schema.renames == (Rename("doc", "from", "renamed"),)


@pytest.mark.parametrize(
    ("members", "message"),
    [
        (["relation a @user renamed from a"], "still declares"),
        (["relation a @user renamed from b", "relation b @user renamed from a"], "still declares"),
        (["relation a @user renamed from b", "relation b @user renamed from c"], "still declares"),
        (["relation a @user renamed from b", "permission b = a"], "still declares"),
        (["relation a @user renamed from c", "attribute b boolean renamed from c"], "`a` and `b` are both renamed"),
        (["relation a @user renamed from"], "IDENT"),
        (["relation a @user", "permission b = a renamed from c"], "RENAMED_FROM"),
    ],
)
def test_a_clause_without_a_single_meaning_is_refused(members, message):
    with pytest.raises(InvalidSchema, match=message):
        compile_schema(with_members(*members))


def test_the_old_names_are_admitted():
    schema = compile_schema(RENAMED)
    admit_tuple(schema, RelationTuple.parse("doc:1#blocked@team:x#member"))
    admit_attribute(schema, Attribute.parse("doc:1$labels|string[]:a"))
    with pytest.raises(NotFound, match="takes @user"):
        admit_tuple(schema, RelationTuple.parse("doc:1#blocked@doc:2"))
