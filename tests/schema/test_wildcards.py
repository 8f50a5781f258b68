"""The syntax of wildcards, permissions as usersets and digits in names, and the warnings about schemas."""

import pytest

from ringward.model.errors import InvalidSchema, NotFound
from ringward.model.tuples import RelationTuple
from ringward.schema.admission import admit_tuple
from ringward.schema.compiler import compile_schema
from ringward.schema.syntax.parser import parse_schema
from ringward.schema.syntax.printer import print_schema
from ringward.schema.warnings import schema_warnings

PEOPLE = """
entity user {
  relation self @user
  attribute level integer
  permission is_admin = high(level)
  permission is_boss = is_admin or self
  permission is_own_admin = self and is_admin
}
entity folder {
  attribute public boolean
  permission is_public = public
}
entity doc {
  relation viewer @user
  relation owner @user
  relation folder @folder
  permission manage = %s
}
rule high(level integer) { level > 1 }
"""


def test_the_canonical_text_keeps_wildcards_in_their_place():
    schema = compile_schema("entity s3 {}\nentity doc { relation v2 @s3:*/* all */ @doc#p_1 @s3 permission p_1 = v2 }")
    canonical = print_schema(parse_schema(schema.text))
    assert "relation v2 @s3:* @doc#p_1 @s3\n" in canonical
    assert compile_schema(canonical) == schema
    assert schema.entities["doc"].wildcards == {"v2": ("s3",)}


@pytest.mark.parametrize(
    ("members", "hint"),
    [
        ("relation r @e:* permission p = r.r", "'r' takes @e:*, and a path cannot lead to every entity of a type"),
        ("relation r @e:ann", "expected here: '*'"),
        ("relation r @*", "a wildcard follows a type, as in @user:*"),
        ("relation r @e#*", "a wildcard follows a type, as in @user:*"),
        ("relation r @e:*#r", "expected here"),
        ("relation r @ee:*", "'e'"),
    ],
)
def test_a_misplaced_wildcard_is_refused(members, hint):
    with pytest.raises(InvalidSchema) as caught:
        compile_schema(f"entity e {{ {members} }}")
    assert hint in caught.value.hint


@pytest.mark.parametrize("subject", ["e:ann", "e:*#r"])
def test_a_wildcard_alone_admits_no_other_subject(subject):
    schema = compile_schema("entity e { relation r @e:* }")
    admit_tuple(schema, RelationTuple.parse("e:1#r@e:*"))
    with pytest.raises(NotFound, match=r"takes @e:\*, not @e"):
        admit_tuple(schema, RelationTuple.parse(f"e:1#r@{subject}"))


@pytest.mark.parametrize("rewrite", ["viewer.is_admin", "owner or viewer.is_boss", "viewer.is_admin not owner"])
def test_a_path_to_a_subjects_attribute_is_warned_about(rewrite):
    (warning,) = schema_warnings(compile_schema(PEOPLE % rewrite))
    assert warning.startswith("doc#manage: viewer.is_")
    assert "allows any subject" in warning


@pytest.mark.parametrize(
    "rewrite", ["viewer.is_own_admin", "folder.is_public", "owner and owner.is_admin", "viewer not owner.is_admin"]
)
def test_other_paths_are_not_warned_about(rewrite):
    assert not list(schema_warnings(compile_schema(PEOPLE % rewrite)))
