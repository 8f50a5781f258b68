"""Explains the answer to one question: in a sentence, by the facts that decided, and by the steps between."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from time import perf_counter

from ringward.engine.decisions import ALLOWED, FAILED
from ringward.engine.plan import Plan
from ringward.explain.barriers import Barrier, nearest_barrier
from ringward.explain.causes import causes_of, missing_facts, opposing_leaves, rules_against
from ringward.explain.changes import candidate_changes, confirmed_changes, read_rules
from ringward.explain.dependents import MAX_ENTITIES, ListIds
from ringward.explain.effects import ranked_proposals
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import (
    Evidence,
    ExplainRequest,
    Explanation,
    ExplanationCost,
    Fact,
    FactChange,
    Paths,
    Proposal,
    RuleChange,
    Step,
)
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
    members_in,
)
from ringward.explain.requests import OtherRequest, other_request
from ringward.explain.restrictions import carried_by
from ringward.explain.rule_values import request_values, short_values
from ringward.explain.search import Search
from ringward.explain.sentences import Sentences, request_words
from ringward.explain.steps import Steps
from ringward.explain.witness import ProofLeaves, known_witness_of, rank_of_proof, read_proofs, witness_of
from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.errors import LimitExceeded
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import GraphReader

_MAX_REMOVALS = 16  # facts of a witness that are left out in turn; each costs two checks
_MAX_RULES = 3  # that are named as blocking a denial


async def explain(reader: GraphReader, plan: Plan, snapshot: Snapshot, request: ExplainRequest) -> Explanation:
    """Explain a check at a snapshot.

    If the question cannot be decided, its error is raised, as are the errors of ``check``.

    Raises:
        LimitExceeded: The explanation would take too much work.
    """
    list_ids = partial(reader.list_ids, request.check.tenant, snapshot, beyond="", about=4 * MAX_ENTITIES)
    return await _explain(ExplainEvaluation(reader, plan, snapshot, request.check, request.without), request, list_ids)


async def sentence_of(reader: GraphReader, plan: Plan, snapshot: Snapshot, request: CheckRequest) -> str:
    """Return only the sentence of a check's explanation, which spares the cost of proposals.

    It raises the same errors as ``explain``.
    """
    return (await _explain(ExplainEvaluation(reader, plan, snapshot, request), ExplainRequest(request), None)).sentence


async def with_other_paths(evaluation: ExplainEvaluation, allowed: Explanation) -> Explanation:
    """Mark the redundant facts of an allowed check's witness, and find out whether the check has another path."""
    place = (allowed.question.entity, allowed.question.permission)
    stored = [one.fact for one in allowed.witness if not one.is_contextual]
    redundant: set[Fact] = set()
    found: list[bool | None] = []  # for each fact, whether another path leads around it; None if unknown
    with suppress(LimitExceeded):
        for fact in stored[:_MAX_REMOVALS]:
            await give_way()
            outcome = (await evaluation.changed([FactChange(adds=False, fact=fact)]).answer_about(place)).outcome
            if outcome is not Verdict.ALLOWED:
                found.append(False if outcome is Verdict.DENIED else None)
                continue
            redundant.add(fact)
            # Still being allowed does not prove another path: a rule may also hold without the value that was left
            # out. There is one only if the rest of the witness does not allow the check by itself.
            rest = await evaluation.reduced_to([one for one in stored if one != fact]).answer_about(place)
            found.append(None if rest.outcome is Verdict.ALLOWED else True)
    # Comparing with the whole witness leaves this unknown if a fact was not tried: one from the context, or one
    # beyond a limit.
    is_only_path = bool(stored) and found == [False] * len(allowed.witness)
    has_other_paths = None
    if any(found):
        has_other_paths = True
    elif is_only_path:
        has_other_paths = False
    return replace(
        allowed,
        witness=[one._replace(is_redundant=one.fact in redundant) for one in allowed.witness],
        has_other_paths=has_other_paths,
    )


async def _explain(evaluation: ExplainEvaluation, request: ExplainRequest, list_ids: ListIds | None) -> Explanation:
    """Explain a request, with proposals only if ``list_ids`` is given."""
    began_s = perf_counter()
    answer = await evaluation.answer()
    verdict = answer.verdict()
    cost = ExplanationCost(
        perf_counter() - began_s, evaluation.tally.rounds, evaluation.tally.entities_read, answer.check_count
    )
    question = request.question
    if question.permission in evaluation.plan.schema.rules:
        return replace(await _explained_rule(evaluation, question, verdict), cost=cost)
    shows_all = request.paths is Paths.ALL
    place = (question.entity, question.permission)
    if verdict is Verdict.ALLOWED:
        explanation = await _allowed(evaluation, place, question, shows_all=shows_all)
    else:
        explanation = await _denied(evaluation, place, question, list_ids, shows_all=shows_all)
    return replace(explanation, cost=cost)


async def _allowed(evaluation: ExplainEvaluation, place: Place, question: Question, *, shows_all: bool) -> Explanation:
    # First try the cheap way, with only the outcomes that the check has already decided.
    members = Members(evaluation, evaluates=False)
    found = None if shows_all else await known_witness_of(members, place)
    if found is None:
        members = Members(evaluation)
        found = await witness_of(members, place, read_all=shows_all)
    proofs, facts = found
    steps = Steps(members, proofs, shows_all=shows_all)
    return Explanation(
        question=question,
        verdict=Verdict.ALLOWED,
        sentence=Sentences(members, steps).allowed(place),
        witness=[one._replace(lifts=carried_by(evaluation.plan, one.fact)) for one in _evidence(members, facts)],
        tree=steps.of(place),
    )


async def _denied(
    evaluation: ExplainEvaluation, place: Place, question: Question, list_ids: ListIds | None, *, shows_all: bool
) -> Explanation:
    members = Members(evaluation)
    candidates = await candidate_changes(members, place, read_all=shows_all)
    await read_rules(members, place)
    barrier = nearest_barrier(members, place)
    facts = await _read_what_holds(members, place, barrier)
    request = await other_request(members, place)
    deciding = [rule for rule, _ in request.rules if rule.outcome != FAILED] if request and request.is_enough else []
    rules = _blocking_rules(members, place, barrier, deciding)
    against = _evidence(members, dict.fromkeys((*facts, *(one for rule in rules for one in rule.attributes))))
    proofs = Search(members.read, ProofLeaves(members), max_sets=1, rank=rank_of_proof)
    if ALLOWED in members.outcomes.values():  # otherwise there is nothing to prove
        proofs.solve(place)
    way = {*(barrier.way if barrier else ()), *_way_to(members, place, rules)}
    steps = Steps(members, proofs, shows_all=shows_all, way=way)
    explanation = Explanation(
        question=question,
        verdict=Verdict.DENIED,
        sentence=Sentences(members, steps).denied(place, barrier, deciding[:_MAX_RULES]),
        witness=against,
        tree=steps.of(place),
        rules=[_short_step(steps, rule) for rule in rules],
    )
    if list_ids is None:
        return explanation
    missing = missing_facts(members, place)
    confirmed = await confirmed_changes(evaluation, place, candidates)
    proposals = await ranked_proposals(evaluation, confirmed, list_ids, shows_all=shows_all)
    explanation = replace(explanation, proposals=tuple(_with_present(one, members, missing) for one in proposals))
    has_narrow = bool(proposals) and not proposals[0].is_broad
    if request and (request.is_enough or not has_narrow):
        proposal = await _request_change(request, steps, list_ids)
        explanation = replace(explanation, request_change=_with_present(proposal, members, missing))
    if has_narrow:
        return explanation
    obstacle = _only_broad(members, request) if proposals else _obstacle(members, place, against, request)
    return replace(explanation, obstacle=obstacle)


def _blocking_rules(
    members: Members, place: Place, barrier: Barrier | None, deciding: Sequence[RuleResult]
) -> Sequence[RuleResult]:
    """Return the first rule calls that block a place: those that decide it, then those at its barrier or exclusions.

    A false rule that is merely one of many ways to get access does not count.
    """
    if barrier is not None:
        others = rules_against(members, barrier.intersection, barrier.place[0])
    else:
        exclusions = causes_of(members, MemberOf(place), place[0]).exclusions[:_MAX_RULES]
        others = [rule for entity, operand in exclusions for rule in rules_against(members, Not(operand), entity)]
    return list({(rule.entity, rule.name): rule for rule in (*deciding, *others)}.values())[:_MAX_RULES]


def _way_to(members: Members, place: Place, rules: Sequence[RuleResult]) -> set[Place]:
    """Return the members that lead from a denied place to these rule calls."""
    leaves = opposing_leaves(members, MemberOf(place), place[0]) if rules else ()
    return {member for one in leaves if one.leaf in rules for member in one.way}


def _short_step(steps: Steps, rule: RuleResult) -> Step:
    step = steps.of_rule(rule)
    return replace(step, values=short_values(step.values))


async def _request_change(request: OtherRequest, steps: Steps, list_ids: ListIds) -> Proposal:
    """Return the proposal of another request, with the changes that grant least if it needs any."""
    rules = [RuleChange(_short_step(steps, rule), holds) for rule, holds in request.rules]
    if request.is_enough:
        return Proposal((), (), is_complete=True, is_broad=False, rules=rules)
    proposals = await ranked_proposals(request.evaluation, request.changes, list_ids, shows_all=False)
    return replace(proposals[0], rules=rules)


def _with_present(proposal: Proposal, members: Members, missing: Collection[Fact]) -> Proposal:
    """Add which of a proposal's facts are missing now, and which values its attributes replace."""
    added = [one.fact for one in proposal.changes if one.adds]
    replaced: dict[Fact, Attribute] = {
        fact: fact._replace(value=value)
        for fact in added
        if isinstance(fact, Attribute) and (value := members.values.get((EntityRef(*fact[:2]), fact.name)))
    }
    return replace(proposal, missing=[fact for fact in added if fact in missing], replaced=replaced)


def _only_broad(members: Members, request: OtherRequest | None) -> str:
    """Return the obstacle text for when all proposals are broad, naming the context data that could help."""
    rules = request.rules if request else ()
    names = sorted({name for rule, _ in rules for name, _ in request_values(rule, members.evaluation)})
    text = f"no change found for {members.evaluation.subject} alone"
    return f"{text}; the answer depends on {', '.join(names)} of the request" if names else text


async def _read_what_holds(members: Members, place: Place, barrier: Barrier | None) -> Sequence[Fact]:
    """Read the proofs of the parts of a denied permission that hold, and return the facts that count against it.

    These are the facts that prove an exclusion, and the attributes of rules that do not hold.
    """
    facts: list[Fact] = []
    holding = list(_operands_to_prove(members, members.read[place].formula, {place}))
    # ``_operands_to_prove`` follows no link, so a barrier on another entity needs a call of its own.
    if barrier is not None and barrier.place[0] != place[0]:
        holding += _operands_to_prove(members, barrier.intersection, {barrier.place})
    for operand, is_excluded in holding:
        for one in members_in(operand):
            if members.outcomes[one.place] == ALLOWED and is_excluded:
                _, found = await witness_of(members, one.place)
                facts += (*([one.link.fact] if one.link else ()), *found)
            elif members.outcomes[one.place] == ALLOWED:
                await read_proofs(members, one.place)
        if isinstance(operand, StoredFact) and is_excluded:
            facts.append(operand.fact)
        if isinstance(operand, RuleResult):
            facts += operand.attributes
    return list(dict.fromkeys(facts))


def _operands_to_prove(members: Members, formula: Formula, seen: set[Place]) -> Iterator[tuple[Formula, bool]]:
    """Yield the operands of intersections that need a proof, each with whether it counts against the permission.

    Operands that hold come with False. Exclusions that apply and rules that do not hold come with True.
    """
    match formula:
        case AllOf(operands):
            for operand in operands:
                if isinstance(operand, Not) and members.outcome(operand) != ALLOWED:
                    yield operand.operand, True
                elif isinstance(operand, Leaf) and isinstance(operand.formula, RuleResult):
                    yield operand.formula, members.outcome(operand) != ALLOWED
                elif members.outcome(operand) == ALLOWED:
                    yield operand, False
                else:
                    yield from _operands_to_prove(members, operand, seen)
        case AnyOf(operands):
            for operand in operands:
                yield from _operands_to_prove(members, operand, seen)
        case Leaf(formula=inner):
            yield from _operands_to_prove(members, inner, seen)
        # Follow only members without a link. ``seen`` ends cycles among them.
        case MemberOf(place, None) if place in members.read and place not in seen:
            seen.add(place)
            yield from _operands_to_prove(members, members.read[place].formula, seen)


async def _explained_rule(evaluation: ExplainEvaluation, question: Question, verdict: Verdict) -> Explanation:
    """Explain a question that names a rule instead of a permission."""
    members = Members(evaluation)
    rule = await members.rule(question.entity, question.permission, tuple(question.arguments))
    steps = Steps(members, Search({}, ProofLeaves(members), max_sets=1, rank=rank_of_proof), shows_all=False)
    step = steps.of_rule(rule)
    result = "holds" if verdict is Verdict.ALLOWED else "does not hold"
    return Explanation(
        question=question,
        verdict=verdict,
        sentence=f"{step.name} {result} for {question.entity} {request_words(rule, evaluation)}".rstrip(),
        witness=step.evidence,
        tree=step,
    )


def _evidence(members: Members, facts: Iterable[Fact]) -> Sequence[Evidence]:
    overlay = members.evaluation.overlay
    return [
        Evidence(
            fact,
            fact.key in overlay.attributes
            if isinstance(fact, Attribute)
            else fact.subject in overlay.subjects.get(fact.entity_relation, ()),
        )
        for fact in facts
    ]


def _obstacle(members: Members, place: Place, against: Iterable[Evidence], request: OtherRequest | None) -> str:
    """Return what it would take to allow a place for which no change of the stored data was found."""
    if request is not None:
        return f"nothing short of other data in the request, for the rule {request.rules[0][0].call.rule.name}"
    overlay = members.evaluation.overlay
    contextual = [str(one.fact) for one in against if one.is_contextual]
    if (value := overlay.attributes.get(EntityAttribute(*place[0], place[1]))) is not None:
        contextual.append(str(Attribute(*place[0], place[1], value)))
    if contextual:
        return f"nothing short of a request without {' and '.join(contextual)}"
    subject = members.evaluation.subject
    schema = members.evaluation.plan.schema
    reach = schema.reach.get((place[0].type, place[1]))
    if reach and not reach.anyone and RelationTarget(subject.type, subject.relation) not in reach.targets:
        kind = f"{subject.type}#{subject.relation}" if subject.relation else subject.type
        return f"nothing short of another schema, as this one gives {place[1]} on {place[0].type} to no {kind}"
    for leaf, _ in opposing_leaves(members, MemberOf(place), place[0]):
        if isinstance(leaf, RuleResult) and leaf.call.rule.body != "true":
            return f"nothing short of other values for the rule {leaf.call.rule.name}"
    return "nothing short of relationships to entities that are not related yet, or of another schema"
