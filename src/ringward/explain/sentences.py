"""Says in one sentence why a check is allowed or denied.

While a sentence is being built, its entities are enclosed in NULs, which no name or id contains. That shows which
entity a clause named last, so that the next clause can say "it".
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence

from ringward.engine.decisions import ALLOWED
from ringward.explain.barriers import Barrier
from ringward.explain.causes import causes_of, is_in_reach, rules_against
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import MISSING
from ringward.explain.members import (
    AllOf,
    AnyOf,
    Formula,
    Leaf,
    MemberOf,
    Members,
    Not,
    Place,
    RuleResult,
    StoredFact,
)
from ringward.explain.rule_values import request_values, short_values
from ringward.explain.steps import Steps
from ringward.model.attributes import Attribute
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

_MAX_LINKS = 5  # in a sentence; the tree of steps has all
_MAX_NESTED = 5
_MAX_CAUSES = 3  # of each kind
_MAX_RELATIONS = 6


class Sentences:
    """Makes the sentences of one explanation."""

    def __init__(self, members: Members, steps: Steps) -> None:
        self._members = members
        self._steps = steps
        self._subject = _subject_text(members.evaluation.subject)

    def __repr__(self) -> str:
        return f"<Sentences about {self._subject}>"

    def allowed(self, place: Place) -> str:
        """Say why a place is allowed: ``ann is owner of folder plans, which is parent of document budget``."""
        entity, name = place
        reasons = self._why(MemberOf(place)) or [f"{self._subject} has {name} on {_marked(entity)}"]
        return _unmarked(self._joined(reasons))

    def denied(self, place: Place, barrier: Barrier | None, deciding: Sequence[RuleResult]) -> str:
        """Say why a place is denied: what is missing, or what blocks it.

        Args:
            deciding: Rule calls to name in any case, even if they are on another path than the barrier.
        """
        sentence = self._denial(place, barrier)
        unnamed = (rule for rule in deciding if f" {_result(rule)}" not in f" {sentence}")
        others = self._joined(self._rule(rule, place[0]) for rule in unnamed)
        return _unmarked(f"{sentence}; also, {others}") if others else sentence

    def _denial(self, place: Place, barrier: Barrier | None) -> str:
        schema = self._members.evaluation.plan.schema
        entity, name = place
        definition = schema.entities.get(entity.type)
        if definition is not None and name in definition.attributes:
            return _unmarked(self._not_true(place))
        lacks = _unmarked(self._lacks(place))
        if self._members.evaluation.subject.type not in schema.entities:
            return f"{lacks}, and the schema has no entity type {self._members.evaluation.subject.type!r}"
        if barrier is None:
            return lacks
        # With a barrier, the sentence is "what holds, but what does not".
        operands = barrier.intersection.operands
        holding = (one for one in operands if self._members.outcome(one) == ALLOWED and not isinstance(one, Not))
        given = [reason for one in holding for reason in self._why(one, (barrier.place,))]
        obstacle = self._causes(barrier.intersection, barrier.place[0])
        if not given or not obstacle:
            return lacks
        # If what holds is not about the subject, as with a rule or an attribute, only the missing relation is news.
        if obstacle.startswith(f"{self._subject} is not ") and not any(map(self._is_about_subject, given)):
            return _unmarked(obstacle)
        return _unmarked(f"{self._joined(given)}, but {self._after(given[-1], obstacle)}")

    def _lacks(self, place: Place) -> str:
        entity, name = place
        if causes := self._causes(MemberOf(place), entity):
            return causes
        if is_in_reach(self._members, entity.type, name):
            return f"no relationship that {name} follows from {_marked(entity)} leads to {self._subject}"
        subject = self._members.evaluation.subject
        kind = f"{subject.type}#{subject.relation}" if subject.relation else subject.type
        return f"no {kind} can have {name} on {_marked(entity)}"

    def _causes(self, formula: Formula, entity: EntityRef) -> str:
        """Describe the blocking and missing parts of an entity's denied formula; empty if none are known."""
        causes = causes_of(self._members, formula, entity)
        # Every hierarchy ends somewhere: a missing link is worth naming at the start, or where nothing else is missing.
        named = {place[0] for place in causes.relations} - {entity}
        kinds = [
            [self._exclusion(*one) for one in causes.exclusions],
            [self._missing_relations(causes.relations[:_MAX_RELATIONS])] if causes.relations else [],
            [self._rule(rule, entity) for rule in causes.rules],
            [self._not_true(place) for place in causes.attributes],
            [f"{_marked(owner)} has no {name}" for owner, name in causes.links if owner not in named],
            [f"{self._subject} lacks {name} on {_marked(owner)}" for owner, name in causes.unread],
        ]
        kinds = [list(dict.fromkeys(clauses)) for clauses in kinds]
        is_cut = len(causes.relations) > _MAX_RELATIONS or max(map(len, kinds)) > _MAX_CAUSES
        text = self._joined(clause for clauses in kinds for clause in clauses[:_MAX_CAUSES])
        return f"{text} (among others)" if is_cut else text

    def _not_true(self, place: Place) -> str:
        """Return the clause for a boolean attribute that is denied."""
        state = "not true"
        if place in self._members.values:
            state = "not set" if self._members.values[place] is None else "false"
        return f"{place[1]} is {state} for {_marked(place[0])}"

    def _exclusion(self, entity: EntityRef, operand: Formula) -> str:
        by = f" by {operand.name}" if isinstance(operand, Leaf) else ""
        rules = rules_against(self._members, Not(operand), entity)
        # Rules come first: of the reasons for ``restricted not inside(networks)``, only the rule's is news.
        clauses = [self._rule(rule, entity) for rule in rules[:_MAX_CAUSES]]
        clauses += self._why(operand, {(rule.entity, rule.name) for rule in rules})
        return self._joined(clauses) or f"{self._subject} is excluded from {_marked(entity)}{by}"

    def _rule(self, rule: RuleResult, entity: EntityRef) -> str:
        """Return a clause such as ``is_open(closes) does not hold with context.data.hour = 20``.

        Args:
            entity: The entity that goes without saying.
        """
        owner = "" if rule.entity == entity else f"for {_marked(rule.entity)}"
        return " ".join(filter(None, (_result(rule), owner, request_words(rule, self._members.evaluation))))

    def _missing_relations(self, places: Iterable[Place]) -> str:
        """Return a clause such as ``ann is not owner or viewer of document plan, nor member of group staff``."""
        roles: dict[tuple[EntityRef, str], list[str]] = {}
        for entity, name in places:
            role, _, preposition = _role(name).rpartition(" ")
            roles.setdefault((entity, preposition), []).append(role)
        parts = (f"{' or '.join(names)} {word} {_marked(entity)}" for (entity, word), names in roles.items())
        return f"{self._subject} is not {', nor '.join(parts)}"

    def _why(self, formula: Formula, seen: Collection[Place] = (), nesting: int = 0) -> Sequence[str]:
        """Return clauses that say why a formula holds; empty if that is unknown.

        A clause names the fact at the subject's end of the path, then the links back to the formula. There is one
        clause, or one for each operand of an intersection.

        Args:
            seen: The members on the path so far, and the rule calls that already have a clause.
        """
        way: list[str] = []  # a clause for each link, from the formula towards the subject
        first: Place | None = None
        place: Place | None = None
        while True:
            formula = self._chosen(formula)
            if not isinstance(formula, MemberOf):
                break
            first = first or formula.place
            member = self._members.read.get(formula.place)
            # The path leaves what was read, or runs in a cycle, so it proves nothing.
            if member is None or formula.place in seen:
                return ()
            if formula.link is not None and isinstance(formula.link.fact, RelationTuple):
                link = formula.link.fact
                # A link in the relation that is being expanded is a userset. Any other is followed by an arrow.
                is_userset = place == (EntityRef(link.entity_type, link.entity_id), link.relation)
                way.append(self._link(link, is_userset=is_userset))
            seen = {*seen, formula.place}
            place = formula.place
            formula = member.formula
        # The empty intersection marks the member that is itself the subject, a userset.
        if formula == AllOf(()) and first and place:
            return [self._from_userset(place, way, first[1])]
        reasons = self._reasons(formula, seen, nesting)
        return [", ".join((self._joined(reasons), *_shortened(way)))] if reasons and way else reasons

    def _link(self, link: RelationTuple, *, is_userset: bool) -> str:
        """Return the clause that leads from the entity just named to the next one, over a relationship."""
        entity = _marked(EntityRef(link.entity_type, link.entity_id))
        userset = link.subject_relation
        if not is_userset or userset == "member":
            return f"which is {_role(link.relation)} {entity}"
        if self._is_relation((EntityRef(link.subject_type, link.subject_id), userset)):
            return f"whose {plural(userset)} are {_role(link.relation, is_plural=True)} {entity}"
        return f"and whoever has {userset} on it is {_role(link.relation)} {entity}"

    def _from_userset(self, place: Place, way: Sequence[str], wanted: str) -> str:
        """Say why a userset has the permission ``wanted``, when the path ends at the userset itself."""
        entity, name = place
        if way:
            return ", ".join((f"{_marked(entity)} {way[-1].removeprefix('which ')}", *_shortened(way[:-1])))
        return f"whoever has {name} on {_marked(entity)} has {f'{wanted} on it' if wanted != name else 'it'}"

    def _chosen(self, formula: Formula) -> Formula:
        """Descend to the part of a formula that explains it.

        That is the operand with the shortest proof in a union, and the only one without ``not`` in an intersection.
        """
        while True:
            match formula:
                case Leaf(formula=inner):
                    formula = inner
                case AnyOf(operands) if operands:
                    formula = self._steps.shortest(operands)
                case AllOf(operands):
                    needed = [one for one in operands if not isinstance(one, Not)]
                    if len(needed) != 1 or _complemented(formula):
                        return formula
                    formula = needed[0]
                case _:
                    return formula

    def _reasons(self, formula: Formula, seen: Collection[Place], nesting: int) -> Sequence[str]:
        """Return clauses that say why a fact, a rule call or an intersection holds."""
        match formula:
            case StoredFact(Attribute() as attribute):
                return [f"{attribute.name} is set for {_marked(EntityRef(*attribute.key[:2]))}"]
            case StoredFact(RelationTuple() as row) if self._is_wildcard(row):
                return [f"every {row.subject_type} is {_role(row.relation)} {_marked(row.entity)}"]
            case StoredFact(fact):
                return [f"{self._subject} is {_role(fact[2])} {_marked(EntityRef(*fact[:2]))}"]
            case RuleResult(call, entity) if (entity, formula.name) not in seen:
                return [f"{call.rule.name} holds for {_marked(entity)}"]
            case AllOf((Leaf(formula=RuleResult(entity=entity)), *_)) if names := _complemented(formula):
                return [f"{self._subject} lacks {name} on {_marked(entity)}" for name in names]
            case AllOf(operands) if nesting < _MAX_NESTED:
                # That an exclusion does not apply is not worth a clause.
                needed = (one for one in operands if not isinstance(one, Not))
                return [reason for one in needed for reason in self._why(one, seen, nesting + 1)]
            case _:
                return ()

    def _joined(self, clauses: Iterable[str]) -> str:
        """Join clauses with commas and "and", without duplicates."""
        different = list(dict.fromkeys(clauses))
        if not different:
            return ""
        said = different[0]
        for number, clause in enumerate(different[1:], 1):
            before = different[number - 1]
            comma = "," if "," in said or len(different) > 2 else ""
            and_ = " and" if number == len(different) - 1 or "," in before else ""
            said += f"{comma}{and_} {self._after(before, clause)}"
        return said

    def _after(self, before: str, clause: str) -> str:
        """Shorten a clause by the subject and the entity that the previous one has just named, if that stays clear."""
        entities = _ENTITY.findall(clause)
        if entities == _ENTITY.findall(before)[-1:]:
            clause = _ENTITY.sub("it", clause)
        if "," not in before and self._is_about_subject(before):
            clause = clause.removeprefix(f"{self._subject} ")
        return clause

    def _is_about_subject(self, clause: str) -> bool:
        return clause.startswith(f"{self._subject} is ")

    def _is_wildcard(self, row: RelationTuple) -> bool:
        return self._members.evaluation.plan.schema.entities[row.entity_type].is_wildcard(row.relation, row.subject)

    def _is_relation(self, place: Place) -> bool:
        definition = self._members.evaluation.plan.schema.entities.get(place[0].type)
        return definition is not None and place[1] in definition.relations


def request_words(rule: RuleResult, evaluation: ExplainEvaluation) -> str:
    """Word what a rule read of the request: ``with context.data.hour = 20 and without context.data.ip``."""
    values = short_values(request_values(rule, evaluation))
    given = " and ".join(f"{name} = {text}" for name, text in values if text != MISSING)
    missing = " or ".join(name for name, text in values if text == MISSING)
    return " and ".join(filter(None, (given and f"with {given}", missing and f"without {missing}")))


_ENTITY = re.compile("\0(.*?)\0", re.DOTALL)


def _marked(entity: EntityRef) -> str:
    """Return an entity's name between NULs, for a sentence that is being built."""
    return f"\0{entity.type} {entity.id}\0"


def _unmarked(text: str) -> str:
    return text.replace("\0", "")


def _complemented(formula: Formula) -> Sequence[str]:
    """Return ``["allows"]`` for a formula like ``always() not allows``; empty for any other formula.

    The schema language has no unary ``not``, so a complement is written with a rule that is always true. That rule
    explains nothing, so the sentence names what is excluded instead.
    """
    match formula:
        case AllOf((Leaf(formula=RuleResult(call)), *others)) if call.rule.body == "true":
            names = [one.operand.name for one in others if isinstance(one, Not) and isinstance(one.operand, Leaf)]
            return names if len(names) == len(others) else ()
    return ()


def _result(rule: RuleResult) -> str:
    return f"{rule.name} {'holds' if rule.outcome == ALLOWED else 'does not hold'}"


def _shortened(way: Sequence[str]) -> Sequence[str]:
    """Return the links of a path, nearest to the subject first, with an ellipsis for the middle of a long one."""
    links = [*reversed(way)]
    if len(links) > _MAX_LINKS:
        return [*links[: _MAX_LINKS - 2], f"… {links[-1]}"]
    return links


def _role(relation: str, *, is_plural: bool = False) -> str:
    """Word a relation to precede its entity: ``owner of``, ``blocked on``, ``among the viewers of``."""
    if relation.endswith(("ed", "away", "absent", "active")):
        return f"{relation} on"
    if relation.endswith(("_to", "_with", "_by", "_for", "_in")):
        return f"in {relation} of"
    if _is_plural(relation):
        return f"among the {relation} of"
    return f"{plural(relation) if is_plural else relation} of"


def _is_plural(word: str) -> bool:
    return word.endswith("s") and not word.endswith(("ss", "us", "is"))


def plural(word: str) -> str:
    """Return the English plural of a name in a schema."""
    if _is_plural(word) or word.endswith("ed"):
        return word
    if word.endswith("y") and word[-2:-1] not in tuple("aeiou"):
        return f"{word[:-1]}ies"
    return f"{word}{'es' if word.endswith(('s', 'x', 'z', 'ch', 'sh')) else 's'}"


def _subject_text(subject: SubjectRef) -> str:
    if subject.relation:
        return f"{subject.type} {subject.id}#{subject.relation}"
    is_name = any(letter.isalpha() for letter in subject.id)
    return subject.id if is_name else f"{subject.type} {subject.id}"
