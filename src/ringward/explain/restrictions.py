"""Finds the restrictions that a change of the data lifts.

A *restriction* is an operand behind a ``not``, or a rule call. With ``download = viewer not organization.outside``,
deleting a document's ``organization`` lifts the restriction ``organization.outside`` for all of its viewers.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from ringward.engine.plan import Plan
from ringward.explain.dependents import Influence, kind_of, place_of
from ringward.explain.explanation import Fact, FactChange
from ringward.model.attributes import Attribute
from ringward.model.tuples import RelationTuple
from ringward.schema.compiled import RuleCall, text_of
from ringward.schema.dependencies import Edge, MemberKind

_Flow = tuple[Edge, bool]  # an edge, and whether more subjects get the member that it starts from


def lifted_for_others(plan: Plan, changes: Iterable[FactChange], influences: Iterable[Influence]) -> Sequence[str]:
    """Return the restrictions that changes lift for other subjects than that of the question.

    Args:
        influences: What the changes can affect in the stored data. The schema alone would also lead to the
            restrictions of unrelated entities.
    """
    gained = {kind_of(one.place) for one in influences if one.grants and one.on_others}
    flows = [flow for change in changes for flow in _flows_of(plan, change)]
    return _names(edge for edge in _lifted(plan, flows) if edge.kind in gained)


def carried_by(plan: Plan, fact: Fact) -> Sequence[str]:
    """Return the restrictions that arrows can find over a relationship, and that its deletion would lift."""
    if not isinstance(fact, RelationTuple):
        return ()
    arrows = plan.reverse.arrows[fact.entity_type, fact.relation]
    return _names(_lifted(plan, [(edge, False) for edge in arrows]))


def _flows_of(plan: Plan, change: FactChange) -> list[_Flow]:
    reverse = plan.reverse
    kind = kind_of(place_of(change))
    grows = change.adds and (not isinstance(change.fact, Attribute) or bool(change.fact.value.value))
    return [(edge, grows) for edge in (*reverse.edges[kind], *reverse.arrows[kind])]


def _lifted(plan: Plan, flows: Iterable[_Flow]) -> Iterator[Edge]:
    """Follow edges transitively, and yield those of rules, and of exclusions that apply to fewer subjects."""
    edges = plan.reverse.edges
    seen: set[tuple[MemberKind, bool]] = set()
    stack = list(flows)
    while stack:
        edge, grows = stack.pop()
        if isinstance(edge.leaf, RuleCall) or (edge.negates and not grows):
            yield edge
        dependent_grows = grows != edge.negates
        if (edge.kind, dependent_grows) not in seen:
            seen.add((edge.kind, dependent_grows))
            stack += [(above, dependent_grows) for above in edges[edge.kind]]


def _names(edges: Iterable[Edge]) -> Sequence[str]:
    return tuple(sorted({text_of(edge.leaf) for edge in edges if edge.leaf}))
