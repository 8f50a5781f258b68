"""Resolves the names in permission expressions, and turns the expressions into rewrites."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from ringward.model.attributes import AttributeKind
from ringward.model.errors import ErrorCode, InvalidSchema
from ringward.schema.compiled import (
    Arrow,
    ComputedAttribute,
    ComputedUserset,
    RelationTarget,
    Rewrite,
    RuleCall,
    SetOperation,
    SubjectArrow,
)
from ringward.schema.faults import Faults
from ringward.schema.names import Names, kind_of
from ringward.schema.syntax.ast import (
    AttributeNode,
    Binary,
    Expression,
    Name,
    Path,
    PermissionNode,
    RelationNode,
    RuleCallNode,
    RuleNode,
    SubjectPath,
)

_UNRESOLVED = ComputedUserset("")  # stands for an operand in a schema that is refused
_MESSAGES = {
    ErrorCode.INVALID_ARGUMENT: "invalid argument",
    ErrorCode.INVALID_RULE_REFERENCE: "invalid rule reference",
    ErrorCode.MISSING_ARGUMENT: "missing argument",
    ErrorCode.NOT_SUPPORTED_RELATION_WALK: "not supported relation walk",
    ErrorCode.NOT_SUPPORTED_WALK: "not supported walk",
    ErrorCode.SCHEMA_COMPILE: "schema compile",
    ErrorCode.UNDEFINED_RELATION_REFERENCE: "undefined relation reference",
}


@dataclass(frozen=True, slots=True)
class Resolver:
    """Resolves the expressions of one entity.

    Attributes:
        reach: The subjects that each relation of the schema can hold.
    """

    entity: str
    names: Names
    reach: Mapping[tuple[str, str], frozenset[RelationTarget]]
    faults: Faults

    def rewrite(self, expression: Expression) -> Rewrite:
        """Return the rewrite of an expression, and report each operand that does not resolve, from the left.

        Recursive: the parser bounds the depth of expressions.
        """
        if isinstance(expression, Binary):
            operator = expression.operator
            first = self.rewrite(expression.left)
            last = self.rewrite(expression.right)
            if isinstance(first, SetOperation) and first.operator is operator:
                return SetOperation(operator, (*first.operands, last))
            return SetOperation(operator, (first, last))
        try:
            return self._operand(expression)
        except InvalidSchema as error:
            self.faults.add(error)
            return _UNRESOLVED

    def _operand(self, operand: Path | SubjectPath | RuleCallNode) -> Rewrite:
        match operand:
            case RuleCallNode():
                return self._call(operand)
            case SubjectPath(kind, name):
                return self._subject_arrow(kind, name)
            case Path(names=(name,)):
                return self._leaf(self.entity, name)
            case Path(names=(relation, name)):
                return self._arrow(relation, name)
            case Path(names=names):
                hint = "a path takes one step; put the next one into a permission of the entity it leads to"
                summary = "this path has more than one dot"
                raise self._fault(names[2], ErrorCode.NOT_SUPPORTED_RELATION_WALK, summary, hint)

    def _leaf(self, entity: str, name: Name) -> Rewrite:
        if self.names.is_unread(entity, name.text):
            return _UNRESOLVED
        match self.names.member(entity, name.text):
            case RelationNode() | PermissionNode():
                return ComputedUserset(name.text)
            case AttributeNode(kind=kind):
                if kind_of(kind) in {AttributeKind.BOOLEAN, None}:  # an unknown kind is reported where it is declared
                    return ComputedAttribute(name.text)
                hint = f"{name.text!r} is {kind.text}; only a boolean attribute stands alone, others go into a rule"
                raise self._fault(name, ErrorCode.SCHEMA_COMPILE, f"attribute `{name.text}` is not a boolean", hint)
            case None:
                raise self._no_member(entity, name)

    def _subject_arrow(self, kind: Name, name: Name) -> Rewrite:
        if kind.text not in self.names.members and not self.names.is_unread(kind.text):
            advice = self.names.did_you_mean(kind.text, self.names.members)
            hint = f"{kind.text!r} is no entity type; {advice}".rstrip("; ")
            raise self._undefined(kind, f"entity `{kind.text}` is not defined", hint, advice)
        # Only for its errors: the name must be a valid operand in the subject's type.
        self._leaf(kind.text, name)
        return SubjectArrow(kind.text, name.text)

    def _arrow(self, relation: Name, name: Name) -> Rewrite:
        if self.names.is_unread(self.entity, relation.text):
            return _UNRESOLVED
        node = self.names.member(self.entity, relation.text)
        if node is None:
            raise self._no_member(self.entity, relation)
        if not isinstance(node, RelationNode):
            hint = f"{relation.text!r} is no relation; a path begins with one"
            raise self._undefined(relation, f"`{relation.text}` is not a relation", hint, "a path begins with one")
        if wildcard := next((target for target in node.targets if target.is_wildcard), None):
            hint = f"{relation.text!r} takes {wildcard}, and a path cannot lead to every entity of a type"
            summary = f"a path cannot follow the relation `{relation.text}`"
            raise self._fault(relation, ErrorCode.NOT_SUPPORTED_RELATION_WALK, summary, hint)
        lacking = [target.type.text for target in node.targets if self._lacks(target.type.text, name.text)]
        if lacking and not self._userset_ends_have(relation, name):
            attribute = self.names.member(lacking[0], name.text)
            if isinstance(attribute, AttributeNode):
                raise self._arrow_to_attribute(relation, name, entity=lacking[0], kind=attribute.kind)
            raise self._no_member(lacking[0], name)
        return Arrow(relation.text, name.text)

    def _lacks(self, entity: str, name: str) -> bool:
        """Return whether an entity type lacks a relation or permission, unless another error explains that."""
        return (
            not self._is_relation_or_permission(entity, name)
            and entity in self.names.members
            and not self.names.is_unread(entity, name)
        )

    def _is_relation_or_permission(self, entity: str, name: str) -> bool:
        """Return whether a name is a relation or permission of an entity type."""
        return isinstance(self.names.member(entity, name), RelationNode | PermissionNode)

    def _userset_ends_have(self, relation: Name, name: Name) -> bool:
        """Return whether all types at the ends of a relation's usersets have the name.

        With ``relation viewer @group#member`` and ``relation member @user``, the end of ``viewer`` is ``user``. Permify
        requires the ``x`` of ``viewer.x`` in ``user``, although it evaluates it in ``group``. A schema is accepted if
        either has it.
        """
        reach = self.reach[self.entity, relation.text]
        ends = {target.type for target in reach if not target.relation}
        if ends and not any(self._lacks(end, name.text) for end in ends):
            return True
        # A target that does not resolve hides its ends, and has an error of its own.
        return any(target.relation and not self._is_relation_or_permission(*target) for target in reach)

    def _call(self, call: RuleCallNode) -> Rewrite:
        name = call.rule.text
        if self.names.is_unread(name):
            return _UNRESOLVED
        rule = self.names.rules.get(name)
        if rule is None:
            hint = self.names.did_you_mean(name, self.names.rules)
            raise self._fault(call.rule, ErrorCode.INVALID_RULE_REFERENCE, f"rule `{name}` is not defined", hint)
        if len(call.arguments) != len(rule.parameters):
            summary = (
                f"too {'few' if len(call.arguments) < len(rule.parameters) else 'many'} arguments for rule `{name}`"
            )
            raise self._fault(call.rule, ErrorCode.MISSING_ARGUMENT, summary, f"{name!r} takes {_signature(rule)}")
        for argument in call.arguments:
            with self.faults.catching():
                self._check_argument(argument, rule)
        return RuleCall(name, tuple(argument.names[0].text for argument in call.arguments))

    def _check_argument(self, argument: Path, rule: RuleNode) -> None:
        name = argument.names[0]
        if len(argument.names) > 1:
            hint = "arguments are attributes of this entity; a rule reads context.data in its body"
            raise self._fault(name, ErrorCode.NOT_SUPPORTED_WALK, "an argument cannot be a path", hint)
        if self.names.is_unread(self.entity, name.text):
            return
        node = self.names.member(self.entity, name.text)
        if not isinstance(node, AttributeNode):
            hint = f"{name.text!r} is no attribute of {self.entity!r}"
            known = (key for key, each in self.names.members[self.entity].items() if isinstance(each, AttributeNode))
            summary = f"entity `{self.entity}` has no attribute `{name.text}`"
            advice = self.names.rename_hint(self.entity, name.text) or self.names.did_you_mean(name.text, known)
            raise self._fault(name, ErrorCode.INVALID_RULE_REFERENCE, summary, hint, advice)
        parameter = next((p for p in rule.parameters if p.name.text == name.text), None)
        if parameter is None:
            hint = f"arguments bind by name; {rule.name.text!r} takes {_signature(rule)}"
            summary = f"rule `{rule.name.text}` has no parameter `{name.text}`"
            raise self._fault(name, ErrorCode.INVALID_ARGUMENT, summary, hint)
        given = kind_of(node.kind)
        wanted = kind_of(parameter.kind)
        if given != wanted and None not in {given, wanted}:
            hint = f"{name.text!r} is {node.kind.text}, the parameter is {parameter.kind.text}"
            summary = f"attribute `{name.text}` has the wrong type for rule `{rule.name.text}`"
            raise self._fault(name, ErrorCode.INVALID_ARGUMENT, summary, hint)

    def _arrow_to_attribute(self, relation: Name, name: Name, *, entity: str, kind: Name) -> InvalidSchema:
        wrapper = f"has_{name.text}"
        remedy = (
            f"add `permission {wrapper} = {name.text}` to `{entity}`, and use `{relation.text}.{wrapper}`"
            if kind_of(kind) is AttributeKind.BOOLEAN
            else f"pass it to a rule in a permission of `{entity}`, and end the path in that permission"
        )
        return self._no_member(entity, name, f"`{name.text}` is an attribute, in which a path cannot end: {remedy}")

    def _no_member(self, entity: str, name: Name, advice: str = "") -> InvalidSchema:
        known = [
            member for member in self.names.members.get(entity, {}) if self._is_relation_or_permission(entity, member)
        ]
        advice = advice or self.names.rename_hint(entity, name.text) or self.names.did_you_mean(name.text, known)
        hint = f"{entity!r} has no relation or permission {name.text!r}; {advice}".rstrip("; ")
        return self._undefined(name, f"entity `{entity}` has no relation or permission `{name.text}`", hint, advice)

    def _undefined(self, name: Name, summary: str, hint: str, advice: str) -> InvalidSchema:
        return self._fault(name, ErrorCode.UNDEFINED_RELATION_REFERENCE, summary, hint, advice)

    def _fault(self, name: Name, code: ErrorCode, summary: str, hint: str, advice: str | None = None) -> InvalidSchema:
        return self.names.source.fault(
            name.span.start, _MESSAGES[code], code=code, hint=hint, summary=summary, advice=advice
        )


def _signature(rule: RuleNode) -> str:
    parameters = ", ".join(f"{parameter.name.text} {parameter.kind.text}" for parameter in rule.parameters)
    return f"({parameters})"
