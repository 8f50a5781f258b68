from __future__ import annotations

import pytest

from ringward.schema.compiler import compile_schema
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.foreign.names import direct_relations
from ringward.tools.transfer.foreign.openfga import translate_openfga

MODEL = """
model
  schema 1.1

# people
type user

type group
  relations
    define member: [user, group#member] # nested

type folder
  relations
    define viewer: [user, group#member]

type document
  relations
    define parent: [folder]
    define blocked: [user]
    define editor: [user]
    define viewer: [user] or editor or viewer from parent
    define can_view: viewer but not blocked
"""


def test_a_translated_model_keeps_its_semantics_and_check_names() -> None:
    model = translate_openfga(MODEL, "store.yaml").text
    assert "relation viewer_direct @user\n" in model
    assert "permission viewer = viewer_direct or editor or parent.viewer\n" in model
    assert "permission can_view = viewer not blocked\n" in model
    compile_schema(model)


def test_tuples_go_to_the_relations_that_store_them() -> None:
    schema = compile_schema(translate_openfga(MODEL, "store.yaml").text)
    assert direct_relations(schema) == {("document", "viewer"): "viewer_direct"}


@pytest.mark.parametrize(
    "use",
    ["permission b = a_direct", "relation b @doc#a_direct", "permission b = up.a_direct", "permission b = a_direct.up"],
)
def test_tuples_do_not_go_to_a_relation_that_grants_more(use: str) -> None:
    schema = f"entity doc {{\n relation up @doc\n relation a_direct @doc\n permission a = a_direct\n {use}\n}}"
    assert direct_relations(compile_schema(schema)) == {}


@pytest.mark.parametrize(
    ("define", "problem"),
    [
        ("define a-b: [user]\n define a.b: [user]", "'a.b' and 'a-b' would both be named 'a_b'"),
        ("define a-b: [user]\ntype other\n relations\n define a_b: [user]", "would both be named"),
        ("define é: [user]", "'é' is not a name"),
        (f"define b: [user]\n define {'a' * 60}: [user] or b", "_direct' is not a name"),
        ("define a: [user]\n define a: [document]", "already defined at store.yaml:6"),
        ("extend type folder", "no module defines it"),
        ("define a: [user with x]", "'x' is not defined"),
        ("define a: [user with $inline]", "user with $inline: conditions"),
        ('define a: [user]\ncondition c(u: string) { v == "https://a" }', "condition c: undeclared reference to 'v'"),
        ("define a: [user", "expected ',' or ']', got the end"),
    ],
)
def test_unsupported_features_are_reported(define: str, problem: str) -> None:
    text = f"model\n  schema 1.1\ntype user\ntype document\n  relations\n    {define}\n"
    with pytest.raises(UnusableFile) as caught:
        translate_openfga(text, "store.yaml")
    assert problem in str(caught.value).replace("'the end'", "the end")
