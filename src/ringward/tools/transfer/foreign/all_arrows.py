"""Translates SpiceDB's ``label.all(allows)``, which holds if there is a label and every label allows.

That is the same as: some label allows, and none does not.

    permission view = label.allows not label.not_allows

Each type of the relation gets the complement ``permission not_allows = always() not allows``, where ``always`` is a
rule that is true. A type without ``allows`` has been given one that never holds, so its entities deny. If ``allows``
ends in an error, such as missing context, so does its complement: an error never allows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set

from ringward.schema.components import components
from ringward.tools.transfer.foreign.expressions import ALL, Expression, ForeignTarget, Operation, leaves
from ringward.tools.transfer.foreign.names import generated_name, unused_name

_Member = tuple[str, str]


class AllArrows:
    """The uses of ``.all()`` in a schema.

    Before this is created, every type that an arrow ``label.allows`` leads to must have a member ``allows``.

    Args:
        relations: The relations, by type and name.
        permissions: The permissions, by type and name. ``replace`` changes them in place.
    """

    def __init__(
        self,
        relations: Mapping[str, Mapping[str, Sequence[ForeignTarget]]],
        permissions: Mapping[str, dict[str, Expression]],
    ) -> None:
        self._relations = relations
        self._permissions = permissions
        # For each use: type, permission, and the relation and name of its arrow.
        self._uses = [
            (type_, permission, *arrow.split("."))
            for type_, expressions in permissions.items()
            for permission, expression in expressions.items()
            for arrow in _arrows_of_all(expression)
        ]

    def refusals(self, original: Callable[[str], str]) -> Iterator[tuple[_Member, str, str]]:
        """Yield permission, relation and message for each use that has no exact translation.

        Args:
            original: Returns the user's spelling of a name.
        """
        cycles = self._cycles() if self._uses else {}
        for type_, permission, relation, name in self._uses:
            use = f"{original(relation)}.all({original(name)})"
            own = (type_, permission)
            for target in self._relations[type_].get(relation, ()):
                if target.condition:
                    problem = f"is not supported over a relation with a caveat, here {original(target.condition)!r}"
                    yield own, relation, f"{use} {problem}; move the caveat to a relation that {original(name)!r} uses"
                elif cycles.get((target.type, name)) == cycles[own]:
                    start, end = ("#".join(map(original, each)) for each in ((target.type, name), own))
                    yield own, relation, f"{use} is recursive, which is not supported: {start} depends on {end}"

    def replace(self, taken: Set[str]) -> list[str]:
        """Replace each use, add the complements, and return the rule that they need, if any.

        Args:
            taken: All names that the schema defines or mentions, since a mention must not start to refer to a
                complement.
        """
        rule = unused_name("always", taken)
        complements: dict[str, str] = {}
        for type_, _, relation, name in self._uses:
            if name not in complements:
                complements[name] = generated_name("not_{}", name, taken={*taken, *complements.values()})
            for owner in self._owners(type_, relation):
                self._permissions[owner][complements[name]] = Operation("not", (f"{rule}()", name))
        for type_, permission in {use[:2] for use in self._uses}:
            self._permissions[type_][permission] = _replaced(self._permissions[type_][permission], complements)
        return [f"rule {rule}() {{\n  true\n}}\n"] if self._uses else []

    def _owners(self, type_: str, relation: str) -> Iterable[str]:
        """Return the types that an arrow leads to, leaving wildcards and undefined names for the compiler to report."""
        targets = self._relations[type_].get(relation, ())
        return (each.type for each in targets if each.type in self._relations and not each.is_wildcard)

    def _cycles(self) -> Mapping[_Member, int]:
        """Return a number for each member, which is the same for members that depend on each other."""
        uses: dict[_Member, list[_Member]] = {}
        for type_, relations in self._relations.items():
            for name, targets in relations.items():
                uses[type_, name] = [(each.type, each.relation) for each in targets]
            for name, expression in self._permissions[type_].items():
                parts = (leaf.rpartition(".") for leaf in leaves(expression))
                uses[type_, name] = [
                    (owner, member)
                    for relation, _, member in parts
                    for owner in (self._owners(type_, relation) if relation else (type_,))
                ]
        found = components({member: filter(uses.__contains__, used) for member, used in uses.items()})
        return {member: number for number, members in enumerate(found) for member in members}


def _arrows_of_all(expression: Expression) -> Iterator[str]:
    if isinstance(expression, Operation):
        for operand in expression.operands:
            yield from leaves(operand) if expression.operator == ALL else _arrows_of_all(operand)


def _replaced(expression: Expression, complements: Mapping[str, str]) -> Expression:
    if isinstance(expression, str):
        return expression
    if expression.operator != ALL:
        return Operation(expression.operator, [_replaced(each, complements) for each in expression.operands])
    (arrow,) = leaves(expression)
    relation, name = arrow.split(".")
    return Operation("not", (arrow, f"{relation}.{complements[name]}"))
