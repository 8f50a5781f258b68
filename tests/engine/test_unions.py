"""Permissions compile to flat unions."""

from ringward.engine.plan import Plan
from ringward.engine.unions import compile_unions
from ringward.schema.compiled import RelationTarget
from ringward.schema.compiler import compile_schema

SCHEMA = """
entity user {}
entity group { relation member @user }
entity doc {
    relation parent @doc
    relation owner @user
    relation viewer @user @group#member
    attribute public boolean
    %s
}
rule holds(public boolean) { public }
"""


def compiled(target=("user",), **permissions):
    text = SCHEMA % "\n".join(f"permission {name} = {rewrite}" for name, rewrite in permissions.items())
    subject = RelationTarget(*target)
    return compile_unions(Plan(compile_schema(text)).predicates_for(subject), subject)


def hops(union):
    return [(slot, following.name, levels) for slot, following, levels in union.hops]


def test_predicates_are_inlined_and_contained_hops_dropped():
    view = compiled(edit="owner or parent.edit", view="viewer or edit or parent.view")["doc", "view"]
    assert (view.direct, view.conditions, view.levels) == (["viewer@user", "owner@user"], [], 2)
    assert hops(view) == [("viewer@group#member", "member", 2), ("parent@doc", "view", 1)]


def test_a_hop_is_kept_if_another_contains_its_predicate_only_in_an_intersection():
    view = compiled(edit="owner and viewer", view="parent.edit or parent.owner")["doc", "view"]
    assert hops(view) == [("parent@doc", "edit", 1), ("parent@doc", "owner", 1)]


def test_a_predicate_is_inlined_once_at_its_lowest_level_even_in_a_cycle():
    view = compiled(edit="view or owner", view="edit or owner")["doc", "view"]
    assert (view.direct, view.levels, view.predicates) == (["owner@user"], 1, 3)


def test_other_operands_become_conditions_with_attributes_first():
    view = compiled(view="(viewer not owner) or holds(public) or public")["doc", "view"]
    attribute, exclusion, call = view.conditions
    assert (view.direct, attribute, call.rule.name) == ([], "public", "holds")
    operands = [(union.direct, is_excluded) for union, is_excluded in exclusion.operands]
    assert operands == [(["viewer@user"], False), (["owner@user"], True)]


def test_a_userset_subject_has_its_own_slots_and_contains_itself():
    unions = compiled(("group", "member"), view="owner or viewer")
    assert unions["doc", "view"].direct == ["viewer@group#member"]
    assert [member for member, union in unions.items() if union.contains_subject] == [("group", "member")]


def test_a_long_chain_is_inlined_in_parts():
    unions = compiled(p="owner", **{"p" * length: "p" * (length - 1) for length in range(2, 61)})
    assert max(union.predicates for union in unions.values()) < 40
    (rest,) = unions["doc", "p" * 60].conditions
    assert [union.direct for union, _ in rest.operands] == [["owner@user"]]
