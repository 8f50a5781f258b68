"""Evaluates checks breadth first, in rounds of batched reads.

This evaluator defines the meaning of cycles, depth and failures.

A round takes the nodes of the frontier, reads in one batch what is not known of their entities, and evaluates them.
Facts settle what they can, and the places they lead to are the next frontier, one level deeper. The walk ends when
every question is decided or no open node is left.

A node is within the depth if its shortest path from the question is. A walk skips branches that are decided already or
pruned, so it may reach a node by a longer path only. If it then fails, an exhaustive walk, which skips nothing, gives
the result.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from itertools import compress

from ringward.engine.check.gates import Gate, release, settle_cycles
from ringward.engine.check.nodes import NODE_TYPES, SubCheck
from ringward.engine.check.pruning import MAX_NARROW_WIDTH, Pruner
from ringward.engine.check.reads import FactBatcher, Place
from ringward.engine.check.reasons import reason_of
from ringward.engine.decisions import ALLOWED, ANY_ENTITY, DENIED, FAILED, MAX_ENTITIES, Decision, Outcome
from ringward.engine.rewrites import RuleLeaf
from ringward.model.check import Question
from ringward.model.errors import AuthzError, DepthExhausted, ExclusionCycle, LimitExceeded, NotFound
from ringward.model.tuples import SubjectRef
from ringward.model.turns import give_way
from ringward.schema.admission import admit_subject_type
from ringward.schema.compiled import RelationTarget
from ringward.telemetry.spans import child_span

NODES_PER_BATCH = 200
"""Nodes evaluated between two awaits, in two or three milliseconds; also the size of a frontier's first batch."""

MAX_NODES_PER_READ = 2_000
"""The most nodes in one batch.

Batches double up to this size. So a frontier of thousands takes few round trips, and an answer among its first nodes
ends the walk before much of the rest is read.
"""

NODES_PER_SLICE = 100
"""A walk yields to other tasks after the round that reaches this many nodes, so it can be cancelled without a read."""

MAX_NODES = 250_000
"""Nodes one walk may visit, at about 500 bytes each. Beyond that it fails instead of exhausting the memory."""


async def walk_question(
    facts: FactBatcher,
    question: Question,
    depth: int,
    *,
    pruner: Pruner | None = None,
    wants_reason: bool = False,
    decided: dict[Place, Outcome] | None = None,
) -> Decision | AuthzError:
    """Return the decision of a question, or its error.

    See ``Walk`` for ``pruner`` and ``decided``. Raises the same errors as ``Walk.run``.
    """
    facts.trim(MAX_NODES)
    with closing(Walk(facts, question.subject, depth, pruner=pruner, decided=decided)) as walk:
        result = await walk.decide(question, wants_reason=wants_reason)
    # A skipped branch may have held a shorter path to the node that was too deep. If the exhaustive walk is too large,
    # the first error stands.
    if isinstance(result, AuthzError) and walk.has_exceeded_depth:
        exhaustive = Walk(facts, question.subject, depth, is_exhaustive=True)
        with closing(exhaustive), suppress(LimitExceeded):
            return await exhaustive.decide(question, wants_reason=wants_reason)
    return result


class Walk:
    """One evaluation of questions about one subject.

    Close it afterwards.

    Args:
        is_exhaustive: Also evaluate operands that no gate needs, so that each node is reached by its shortest path.
        pruner: Denies the nodes of a wide frontier that are not ancestors of the subject, without reading them.
        decided: Outcomes of earlier walks, which are used at any level. This walk adds its own when it is closed.

    Attributes:
        is_plain: Whether the subject is not a userset and there are no contextual tuples, so that the stored tuples of
            a relation are enough to decide it.
        count: The number of predicates and rule calls visited so far.
    """

    def __init__(
        self,
        facts: FactBatcher,
        subject: SubjectRef,
        depth: int,
        *,
        is_exhaustive: bool = False,
        pruner: Pruner | None = None,
        decided: dict[Place, Outcome] | None = None,
    ) -> None:
        self.subject = subject
        self.overlay = facts.overlay
        self.is_exhaustive = is_exhaustive
        self.is_plain = not subject.relation and not self.overlay.subjects
        target = RelationTarget(subject.type, subject.relation)
        self.predicates = facts.plan.predicates_for(target)
        self.count = 0
        self.has_exceeded_depth = False
        self._facts = facts
        self._depth = depth
        self._decided = decided
        self._pruner = pruner
        self._pruned_by: set[str] = set()  # the keys that the pruning depends on
        self._level = 0
        self._nodes: dict[Place, SubCheck] = {}
        self._frontier: list[SubCheck] = []
        self._waiting: list[SubCheck] = []  # nodes that wait for the next batch of reads
        self._abandoned: list[SubCheck] = []  # nodes that were skipped because no gate needed them
        self._revives = False  # whether an abandoned node may be needed again

    @property
    def settles_leaves(self) -> bool:
        """True if a permission may settle its relations and attributes by its own facts, without nodes for them."""
        return self._level < self._depth and not self.is_exhaustive

    def node(self, entity_type: str, entity_id: str, name: str, call: RuleLeaf | None = None) -> SubCheck | None:
        """Return the node of a predicate or rule call; None if there is none, or it can never allow the subject."""
        key = (entity_type, entity_id, name)
        if (node := self._nodes.get(key)) is not None:
            # An undecided node that was not needed may have been skipped. Its new parent needs it back in the frontier.
            self._revives |= not node.needed and node.outcome is None
            return node
        plan = call or self.predicates.get((entity_type, name))
        if plan is None:
            return None
        node = self._nodes[key] = NODE_TYPES[type(plan)](self, entity_type, entity_id, name, plan)
        self.count += 1
        if self._decided and key in self._decided:
            node.settle(self._decided[key])
        else:
            self._frontier.append(node)
        return node

    async def decide(self, question: Question, *, wants_reason: bool) -> Decision | AuthzError:
        """Return the decision of one question, or its error.

        A subject whose type or relation the schema lacks gets NotFound instead of ALLOWED: no ban can apply to it, so
        ``usr:eve`` would pass ``public not banned``. Its denials stay denials, as in Permify.

        Raises the same errors as ``run``.
        """
        try:
            root = self._root(question)
        except NotFound as error:
            return error.with_traceback(None)
        if root is None:
            # The predicate cannot allow this type of subject, except that a userset contains itself.
            return Decision(
                ALLOWED if self.subject == (*question.entity, question.permission) else DENIED, 0, (), 1, ()
            )
        await self.run([root])
        if root.outcome is None or root.outcome == FAILED:
            return _failure_of(root)
        if root.outcome == ALLOWED:
            try:
                admit_subject_type(self._facts.plan.schema, self.subject.type, self.subject.relation)
            except NotFound as error:
                return error.with_traceback(None)
        reason = reason_of(root) if wants_reason else None
        return Decision(root.outcome, min(self._level, self._depth), self._entities(), self.count, reason)

    async def run(self, roots: Sequence[Gate]) -> None:
        """Decide every root.

        Raises what the reader raises, and LimitExceeded for too many nodes.
        """
        visited = 0
        next_pause_at = NODES_PER_SLICE
        tally = self._facts.tally
        for root in roots:
            root.needed += 1
        while True:
            roots = [root for root in roots if root.outcome is None]
            if not roots or not self._frontier:
                break
            frontier = self._frontier
            self._frontier = []
            if self._pruner and len(frontier) > MAX_NARROW_WIDTH:
                await self._prune(self._pruner, frontier)
            visited += len(frontier)
            if visited > MAX_NODES:
                raise LimitExceeded(f"the check visits more than {MAX_NODES} relations and permissions")
            with child_span("engine.round") as span:
                read_before = tally.entities_read
                await self._round(frontier, roots)
                if span:
                    span.set_attribute("ringward.round", tally.rounds)
                    span.set_attribute("ringward.nodes", len(frontier))
                    span.set_attribute("ringward.entities", tally.entities_read - read_before)
            tally.rounds += 1
            if visited >= next_pause_at:
                next_pause_at = visited + NODES_PER_SLICE
                await give_way()
            if self._revives:
                self._revive()
            self._level += 1
        # A root that is still undecided has nothing left to read, so it waits for a cycle.
        settle_cycles(roots)

    def close(self) -> None:
        """Release the nodes."""
        if self._decided is not None:
            outcomes = ((key, node.outcome) for key, node in self._nodes.items())
            self._decided.update((key, outcome) for key, outcome in outcomes if outcome in (ALLOWED, DENIED))
        release(list(self._nodes.values()))
        for nodes in (self._nodes, self._frontier, self._waiting, self._abandoned):
            nodes.clear()

    def _entities(self) -> tuple[str, ...]:
        """Return the entities whose facts were used, for ``Decision.entities``."""
        entities = set(self._pruned_by)
        for (kind, entity_id, _), node in self._nodes.items():
            if node.known:
                entities.add(f"{kind}:{entity_id}")
                if len(entities) > MAX_ENTITIES:
                    return (ANY_ENTITY,)
        return tuple(entities)

    def _root(self, question: Question) -> SubCheck | None:
        """Return the node of a question: a predicate of the entity, or a rule over its attributes.

        Raises NotFound for an unknown type or name.
        """
        entity = question.entity
        name = question.permission
        schema = self._facts.plan.schema
        if schema.definition(entity.type).has_member(name) or self.subject == (*entity, name):
            return self.node(*entity, name)
        if name not in schema.rules:
            raise schema.unknown_member(entity.type, name)
        call = RuleLeaf.of(schema.rules[name], tuple(question.arguments))
        return self.node(*entity, call.name, call)

    async def _prune(self, pruner: Pruner, nodes: Sequence[SubCheck]) -> None:
        denied, keys = await pruner.prune(self.subject, [(one.entity_type, one.entity_id, one.name) for one in nodes])
        self._pruned_by.update(keys)
        await self._in_slices(list(compress(nodes, denied)), lambda node: node.settle(DENIED))

    async def _round(self, nodes: Sequence[SubCheck], roots: Sequence[Gate]) -> None:
        if len(nodes) <= NODES_PER_BATCH:
            await self._evaluate(nodes)
            return
        start = 0
        size = NODES_PER_BATCH
        while start < len(nodes):
            await self._evaluate(nodes[start : start + size])
            if all(root.outcome is not None for root in roots):
                return
            await give_way()
            start += size
            size = min(2 * size, MAX_NODES_PER_READ)

    async def _evaluate(self, nodes: Sequence[SubCheck]) -> None:
        """Evaluate the nodes whose facts are known, read the rest in one batch, then evaluate these."""
        await self._in_slices(nodes, self._evaluate_if_known)
        if self._waiting:
            await self._facts.read_pending()
            waiting = self._waiting
            self._waiting = []
            await self._in_slices(waiting, self._evaluate_if_known)

    async def _in_slices(self, nodes: Sequence[SubCheck], evaluate: Callable[[SubCheck], None]) -> None:
        """Evaluate node after node; other tasks run after many nodes, and whenever rules have run for a while."""
        rules = self.overlay.rules
        for number, node in enumerate(nodes, 1):
            evaluate(node)
            if number % NODES_PER_BATCH == 0 or rules.is_slice_over:
                await give_way()

    def _evaluate_if_known(self, node: SubCheck) -> None:
        if not self._is_open(node):
            return
        if node.known is None:
            node.known = self._facts.want(self.subject, (node.entity_type, node.entity_id, node.name), node.plan)
        if node.known.is_being_read:
            self._waiting.append(node)
        else:
            node.evaluate(node.known.facts)

    def _is_open(self, node: SubCheck) -> bool:
        """Return whether a node still has to be evaluated with the facts of its entity.

        As a side effect, a node that needs no facts is settled, and one that no gate needs is set aside.
        """
        if node.outcome is not None:
            return False
        if not node.needed and not self.is_exhaustive:
            self._abandoned.append(node)
            return False
        if self._level > self._depth:
            self.has_exceeded_depth = True
            node.fail(DepthExhausted(f"depth {self._depth} is not enough: {node} lies {self._level} levels down"))
            return False
        if node.name == self.subject.relation and node.is_subject:
            node.settle(ALLOWED)
            return False
        return True

    def _revive(self) -> None:
        """Move the skipped nodes that have gained a needed parent back into the frontier."""
        self._revives = False
        self._frontier += [node for node in self._abandoned if node.needed]
        self._abandoned = [node for node in self._abandoned if not node.needed]


def _failure_of(root: SubCheck) -> AuthzError:
    """Return the error of a node that FAILED: the first in schema order, regardless of which occurred first.

    If no gate has an error, the node depends on its own exclusion, which no depth is enough to decide.
    """
    visited: set[Gate] = {root}
    stack: list[Gate] = [root]
    while stack:
        gate = stack.pop()
        if gate.error is not None:
            return gate.error
        failed = [child for child in gate.operands() if child.outcome == FAILED]
        stack += [child for child in reversed(failed) if child not in visited]
        visited.update(failed)
    return ExclusionCycle(f"{root} depends on its own exclusion; no depth is enough to decide it")
