"""Implements gates, the unions and intersections of a walk, and propagates outcomes through them.

A gate is decided as soon as its settled operands force its outcome. Then its parents count it as settled, and its open
operands are no longer needed by it; operands that nothing needs are not evaluated. Both directions use an explicit
stack, so deep data does not exhaust Python's.

At the end only gates that depend on each other are undecided. They get the well-founded semantics. Gates that could be
allowed only through each other are denied, which is the least fixed point for unions and intersections. A cycle through
the excluded side of a ``not`` (``p = a not q``, ``q = b not p``) may have no consistent answer; such gates fail.
Source: Van Gelder, Ross, Schlipf, The Well-Founded Semantics for General Logic Programs, JACM 1991.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence

from ringward.engine.decisions import ALLOWED, DENIED, FAILED, Outcome
from ringward.model.errors import AuthzError

_RELEASED_AT_ONCE = 2_000  # takes about a millisecond

_NO_GATES: list[Gate] = []  # shared by all released gates, so nothing may be added to it


class Gate:
    """One union or intersection.

    Attributes:
        decisive: The outcome of an operand that decides the gate: ALLOWED for a union, DENIED for an intersection.
        pending: The number of unsettled operands, plus one until the gate is closed.
        outcome: None until the gate is decided.
        decider: The operand that decided the gate alone, or the gate itself if the facts of its entity did. None if all
            operands together did.
        needed: The number of parents that still need this gate: those that are undecided and needed themselves. The
            walk adds one for a root.
        failed: Whether a settled operand FAILED.
        error: Set only if the failure arose in this gate.
        excluded: The operands that count as their complement.
        complement_parents: The gates that exclude this one.
    """

    __slots__ = (
        "children",
        "complement_parents",
        "decider",
        "decisive",
        "error",
        "excluded",
        "failed",
        "needed",
        "outcome",
        "parents",
        "pending",
    )

    def __init__(self, decisive: Outcome) -> None:
        self.decisive = decisive
        self.pending = 1
        self.needed = 0
        self.failed = False
        self.outcome: Outcome | None = None
        self.decider: Gate | None = None
        self.error: AuthzError | None = None
        self.children: list[Gate] = []
        self.parents: list[Gate] = []
        self.excluded: tuple[Gate, ...] = ()  # exclusions are rare, and an empty tuple needs no allocation
        self.complement_parents: tuple[Gate, ...] = ()

    def operands(self) -> Iterator[Gate]:
        """Yield all operands that are gates, decided or not, in schema order."""
        yield from self.children
        yield from self.excluded

    def add(self, child: Gate) -> None:
        """Add a gate as an operand."""
        self.children.append(child)
        if child.outcome is not None:
            self._count_settled(child.outcome, child)
        else:
            self.pending += 1
            child.parents.append(self)
            if self.needed:
                _need(child)

    def exclude(self, child: Gate) -> None:
        """Add the complement of a gate as an operand."""
        self.excluded += (child,)
        if child.outcome is not None:
            self._count_settled(ALLOWED - child.outcome, child)
        else:
            self.pending += 1
            child.complement_parents += (self,)
            if self.needed:
                _need(child)

    def add_settled(self, outcome: Outcome) -> None:
        """Add an operand that the facts of the entity settled as ALLOWED or DENIED."""
        if outcome == self.decisive:
            self.settle(outcome, self)

    def close(self) -> None:
        """End the list of operands: the gate is decided if none is pending."""
        self.pending -= 1
        if self.pending == 0:
            self.settle(FAILED if self.failed else ALLOWED - self.decisive)

    def fail(self, error: AuthzError) -> None:
        """Decide the gate as FAILED with an error of its own."""
        if self.outcome is None:
            self.error = error.copy()  # its traceback refers to this gate
            self.settle(FAILED)

    def settle(self, outcome: Outcome, decider: Gate | None = None) -> None:
        """Decide the gate, and propagate its outcome to the gates above it.

        A gate that is already decided keeps its outcome.
        """
        if self.outcome is not None:
            return
        self.outcome = outcome
        self.decider = decider
        decided = [self]
        while decided:
            gate = decided.pop()
            # Only a gate that was decided early has open operands, and only a needed gate was counted by them.
            if gate.pending and gate.needed:
                _release_operands(gate)
            settled = gate.outcome
            assert settled is not None
            if gate.parents:
                decided += [parent for parent in gate.parents if parent.count_pending(settled, gate)]
            if gate.complement_parents:
                complement = ALLOWED - settled
                decided += [parent for parent in gate.complement_parents if parent.count_pending(complement, gate)]

    def release(self) -> None:
        """Drop the references to all other gates.

        Gates refer to each other, so without this their memory would wait for Python's garbage collector, which stops
        everything for milliseconds.
        """
        operands = (*self.children, *self.excluded) if self.excluded else self.children
        self.children = self.parents = _NO_GATES
        self.excluded = self.complement_parents = ()
        self.decider = None
        for operand in operands:
            if type(operand) is Gate:  # the others are nodes, which the walk releases
                operand.release()

    def _count_settled(self, outcome: Outcome, operand: Gate) -> None:
        if outcome == self.decisive:
            self.settle(outcome, operand)
        elif outcome == FAILED:
            self.failed = True

    def count_pending(self, outcome: Outcome, operand: Gate) -> bool:
        """Count a pending operand as settled, and return whether that decides this gate.

        Returns False if the gate was already decided.
        """
        if self.outcome is not None:
            return False
        if outcome == self.decisive:
            self.outcome = outcome
            self.decider = operand
            return True
        if outcome == FAILED:
            self.failed = True
        self.pending -= 1
        if self.pending == 0:
            self.outcome = FAILED if self.failed else ALLOWED - self.decisive
            return True
        return False


def release(gates: list[Gate]) -> None:
    """Release the gates of a finished walk, and empty the list.

    A long list is released over several iterations of the event loop.
    """
    for gate in gates[-_RELEASED_AT_ONCE:]:
        gate.release()
    del gates[-_RELEASED_AT_ONCE:]
    if gates:
        asyncio.get_running_loop().call_soon(release, gates)


def _need(gate: Gate) -> None:
    """Count one more needed parent of a gate.

    With the first such parent, the gate's undecided operands become needed too, for the first time or again.
    """
    gate.needed += 1
    if gate.needed > 1 or not (gate.children or gate.excluded):
        return
    revived = [gate]
    while revived:
        for child in revived.pop().operands():
            if child.outcome is None:
                child.needed += 1
                if child.needed == 1:
                    revived.append(child)


def _release_operands(gate: Gate) -> None:
    """Stop counting a decided gate as a needed parent of its operands.

    An operand that loses its last needed parent does the same for its own operands.
    """
    released = [gate]
    while released:
        for child in released.pop().operands():
            if child.outcome is None:
                child.needed -= 1
                if child.needed == 0:
                    released.append(child)


def settle_cycles(roots: Sequence[Gate]) -> None:
    """Decide all roots that are still undecided because of cycles.

    Call it only when no gate waits for a read.
    """
    while undecided := _undecided_below(roots):
        bounds = _upper_bounds(undecided)
        unfounded = [gate for gate in undecided if bounds[gate] == DENIED]
        # Denying the unfounded gates may decide others, so the loop starts over. If there are none, what remains
        # depends on its own exclusion and fails.
        for gate in unfounded or undecided:
            gate.settle(DENIED if unfounded else FAILED)


def _undecided_below(roots: Sequence[Gate]) -> list[Gate]:
    found = dict.fromkeys(root for root in roots if root.outcome is None)
    stack = list(found)
    while stack:
        gate = stack.pop()
        for child in gate.operands():
            if child.outcome is None and child not in found:
                found[child] = None
                stack.append(child)
    return list(found)


def _upper_bounds(undecided: Sequence[Gate]) -> dict[Gate, Outcome]:
    """Return the highest outcome that each gate could have if all undecided excluded operands were denied."""
    bounds: dict[Gate, Outcome] = dict.fromkeys(undecided, DENIED)
    raised = list(undecided)
    while raised:
        gate = raised.pop()
        bound = _upper_bound(gate, bounds)
        if bound > bounds[gate]:
            bounds[gate] = bound
            raised += [parent for parent in gate.parents if parent in bounds]
    return bounds


def _upper_bound(gate: Gate, bounds: dict[Gate, Outcome]) -> Outcome:
    operands = [bounds[child] for child in gate.children if child.outcome is None]
    operands += [ALLOWED for child in gate.excluded if child.outcome is None]
    operands += [FAILED] if gate.failed else []
    return max(operands) if gate.decisive == ALLOWED else min(operands)


def deciding_operands(gate: Gate) -> list[Gate]:
    """Return the operands that decided a gate: one alone or all together; none if the facts of its entity did."""
    if gate.decider is gate:
        return []
    if gate.decider is not None:
        return [gate.decider]
    return [operand for operand in gate.operands() if operand.outcome is not None]
