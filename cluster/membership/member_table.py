"""Decides which nodes are members, by the membership backend's list and by what each node says about itself.

The backend lists addresses that may be members. The node info that a node sends says whether it is one. So a listed
address enters the table once its node says that it serves, and one that is no longer listed leaves after two timeouts
in a row. In between:

    listed, node is joining              probed again soon, until it serves
    listed, node of another cluster      refused, with the reason; probed again rarely
    uses another database or timeline    refused, and probed again soon; a member only at the second probe, since nodes
                                         notice a restart or a failover of their database one after the other
    serving, no longer listed            stays while it answers, and is probed again
    serving, listed, times out           stays for two timeouts, since the backend considers it alive; leaves at the
                                         third if another node has answered meanwhile, else this node may be cut off
    says that it leaves                  leaves at once
    drained, times out                   leaves at the first timeout
    comes and goes within a minute       is kept out, each time for longer

While the backend can't be reached, timeouts don't remove members: a node that has lost the backend has often lost its
peers too, and would come back with a ring of its own and a cold cache. What nodes say about themselves still counts.
Questions owned by a dead member are answered by the node that was asked, so this costs cache hits and never an answer.

For operators, the table also names the *absent* nodes: those that are listed but are not members, and those that
were lost and not replaced (``absences.py``).

This module does no I/O and takes the time as an argument. ``member_tracker.py`` probes nodes and publishes the members.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Set
from dataclasses import dataclass, replace

from ringward.cluster.hashring.ring import MAX_WEIGHT
from ringward.cluster.member import Member
from ringward.cluster.membership.absences import Absence, LostMembers
from ringward.cluster.membership.node_record import NEVER_S, STAY_S, MemberState, NodeRecord
from ringward.cluster.peers.node_info import NodeInfo, NodeState
from ringward.model.snapshot import DatabaseId

# A change is published once no other has followed for _SETTLE_S, and at the latest _MAX_SETTLE_S after the first.
# Higher values build fewer rings when many nodes start at once, but build them later.
_SETTLE_S = 0.3
_MAX_SETTLE_S = 1.0

# The time until a node is probed again, by the result of its last probe.
_JOINING_S = 0.5
_LEAVING_S = 2.0
_TIMED_OUT_S = 0.5  # doubled with each timeout
_MAX_TIMED_OUT_S = 5.0
_REFUSED_S = 30.0  # a node of another cluster
_OTHER_DATABASE_S = 3.0
_UNLISTED_S = 3.0  # a member that is not listed
_RENEWAL_S = 60.0  # any other member, give or take a quarter; each node sends one probe per member in this time

_TIMEOUTS = 3  # in a row, after which a listed member leaves
_UNLISTED_TIMEOUTS = 2  # the same for a member that is no longer listed
_MAX_ROLL_CALL_RATE = 20  # probes a second, on average, that new members cause


@dataclass(frozen=True, slots=True)
class MemberTableActions:
    """What the caller of ``advance`` has to do now.

    Attributes:
        probe: The addresses to request node info from. The result of each must be reported.
        wake_at_s: When to call ``advance`` again if nothing happens before; None for never.
        members: All members if they have changed, else None.
    """

    probe: frozenset[str]
    wake_at_s: float | None
    members: frozenset[Member] | None


class MemberTable:
    """The members as one node sees them.

    Report each event, and then call ``advance``. The times that are passed in must never decrease.

    Args:
        me: This node, with which others are compared. Its state is ignored.
        chance: Returns a random number from 0 to 1, to spread the probes.
    """

    def __init__(self, me: NodeInfo, chance: Callable[[], float]) -> None:
        self._me = me
        self._chance = chance
        self._nodes: dict[str, NodeRecord] = {}
        self._lost = LostMembers()
        self._members = frozenset({me.member})  # follows ``_decided`` once a change has settled
        self._published = self._members  # as of the last ``advance``
        self._change: _PendingMembers | None = None
        self._has_view = False
        self._is_backend_lost = True
        self._is_leaving = False
        self._answered_at_s = NEVER_S

    def __repr__(self) -> str:
        lost = ", backend lost" if self._is_backend_lost else ""
        return f"<MemberTable of {len(self._members)}, {len(self.refused)} refused{lost}>"

    @property
    def refused(self) -> Mapping[str, str]:
        """Listed addresses that answered and are kept out, with the reason."""
        return {address: node.refusal for address, node in sorted(self._nodes.items()) if node.refusal}

    @property
    def on_other_databases(self) -> list[str]:
        """The refused addresses that belong to this cluster, but use another database or timeline."""
        return [address for address in self.refused if self._nodes[address].state is MemberState.OTHER_DATABASE]

    @property
    def held_out(self) -> frozenset[str]:
        """The refused addresses that have only restarted too often, and are admitted again after a while."""
        return frozenset(address for address, node in self._nodes.items() if node.state is MemberState.FLAPPING)

    @property
    def is_settled(self) -> bool:
        """Whether the backend has listed its nodes, each was probed, and the resulting members are published."""
        is_probed = all(node.probes.has_result for node in self._nodes.values())
        return self._has_view and is_probed and self._decided() == self._members

    @property
    def lost(self) -> list[Member]:
        """The former members that stopped answering without leaving, and were neither replaced nor drained."""
        return [loss.member for loss in self._lost.unresolved.values()]

    @property
    def vanished(self) -> Set[str]:
        """The addresses of the lost members, including those that were replaced or drained."""
        return self._lost.addresses

    def absent(self, now_s: float) -> Mapping[str, Absence]:
        """Return by address the nodes that are expected in the ring, but are neither in it nor refused."""
        found = {address: loss.absence(now_s) for address, loss in self._lost.unresolved.items()}
        for node in self._nodes.values():
            if node.listed is None or not node.probes.has_result:
                continue
            # A node that answers or is refused has not vanished. For a silent one, the earlier entry says more.
            if node.probes.silent_since_s is None:
                found.pop(node.known_as, None)
            if not node.refusal:
                found.setdefault(node.known_as, node.absence(now_s))
        for member in (*self._members, self._me.member):
            found.pop(member.address, None)
        return found

    def unreachable(self, now_s: float) -> Mapping[str, Absence]:
        """Return by address the members and absent nodes whose last probe has timed out."""
        members = {member.address for member in self._members} - {self._me.member.address}
        # A member that is listed under several names needs to answer under only one.
        silent = members - {node.known_as for node in self._nodes.values() if node.probes.silent_since_s is None}
        found = {node.known_as: node.absence(now_s) for node in self._nodes.values() if node.known_as in silent}
        return found | {address: absence for address, absence in self.absent(now_s).items() if absence.reason}

    def listed(self, view: Iterable[Member], now_s: float) -> None:
        """Record the backend's current list, which also shows that the backend is reachable."""
        self._has_view = True
        self._is_backend_lost = False
        listed = {member.address: member for member in sorted(view)}
        listed.pop(self._me.member.address, None)
        for address, member in listed.items():
            node = self._nodes.setdefault(address, NodeRecord())
            if node.listed != member:
                node.listed = member
                node.probes.timeouts = 0
                node.probes.schedule(now_s)
        for address in self._nodes.keys() - listed.keys():
            node = self._nodes[address]
            # The list is only a hint, so a node that is no longer listed is probed and not removed.
            if node.listed is not None:
                node.listed = None
                node.probes.timeouts = 0
                node.forget_refusal(now_s)
                node.probes.schedule(now_s)

    def backend_lost(self) -> None:
        """Record that the backend is unreachable."""
        self._is_backend_lost = True

    def answered(self, address: str, info: NodeInfo, now_s: float) -> None:
        """Record the node info with which a node has answered its probe."""
        node, probed_at_s = self._probed(address)
        if node is None:
            return
        node.probes.answered(now_s)
        self._answered_at_s = now_s
        differed_at_s = node.differs_since_s
        node.differs_since_s = None
        if objection := self._refusal_reason(info):
            self._refuse(node, objection, now_s)
            return
        node.described = info.member
        # An answer to a probe from before the node announced its leave is out of date.
        has_left = info.state is NodeState.LEAVING or probed_at_s <= node.left_at_s
        node.is_drained = node.is_drained and has_left
        if info.member.address == self._me.member.address:
            node.move_to(MemberState.THIS_NODE, now_s)
            node.probes.schedule(now_s + _REFUSED_S)
        elif has_left:
            self._lost.left(info.member.address)
            node.move_to(MemberState.LEFT, now_s)
            node.probes.schedule(now_s + _LEAVING_S)
        elif reason := _other_database(info.database, self._me.database):
            node.differs_since_s = now_s if differed_at_s is None else differed_at_s
            # Nodes notice a failover one after the other, so a member is removed only if the difference lasts.
            if node.state is not MemberState.SERVING or now_s >= node.differs_since_s + _OTHER_DATABASE_S:
                node.move_to(MemberState.OTHER_DATABASE, now_s, refusal=reason)
            node.probes.schedule(now_s + _OTHER_DATABASE_S)
        elif info.state is NodeState.JOINING:
            node.move_to(MemberState.JOINING, now_s)
            node.probes.schedule(now_s + _JOINING_S)
        elif now_s < node.damping.kept_out_until_s:
            reason = f"has come and gone {node.damping.short_stays} times within {STAY_S:g} s; held out"
            node.move_to(MemberState.FLAPPING, now_s, refusal=reason)
            node.probes.schedule(node.damping.kept_out_until_s)
        else:
            self._enter(node, info.member, now_s)

    def rejected(self, address: str, reason: str, now_s: float) -> None:
        """Record that a probed node has refused this node, since it belongs to another cluster."""
        node, _ = self._probed(address)
        if node is not None:
            node.probes.answered(now_s)
            self._answered_at_s = now_s
            self._refuse(node, reason, now_s)

    def timed_out(self, address: str, now_s: float) -> None:
        """Record that a probed node has not answered."""
        node, _ = self._probed(address)
        if node is None:
            return
        silent_since_s = node.probes.timed_out(now_s)
        node.forget_refusal(now_s)
        doublings = min(node.probes.timeouts - 1, 10)
        node.probes.schedule(now_s + min(_TIMED_OUT_S * 2**doublings, _MAX_TIMED_OUT_S))
        if node.member is None:
            return
        if self._is_dead(node):
            member = node.member
            node.move_to(MemberState.UNKNOWN, now_s)
            # It may still be a member under another of its listed names.
            if all(other.address != member.address for other in self._nodes.values()):
                self._lost.lost(member, silent_since_s)
            if node.is_drained:
                self._lost.drained(member.address)
        elif node.listed is not None and not self._is_backend_lost:
            # The timeouts count only if another node answers meanwhile. Otherwise this node may be the one cut off.
            self._probe_another(now_s)

    def add_reason(self, address: str, reason: str) -> bool:
        """Record why the probe of an address has failed, and return whether that is new since its last answer."""
        node = self._nodes.get(address)
        return node is not None and node.probes.add_reason(reason)

    def left(self, address: str, now_s: float) -> None:
        """Record that a member has announced its leave.

        This is published at once, and overrides the answer to any earlier probe.
        """
        self._lost.left(address)
        for listed_as, node in self._nodes.items():
            if address in {listed_as, node.known_as}:
                node.left_at_s = now_s
                node.move_to(MemberState.LEFT, now_s)
                node.probes.schedule(now_s + _LEAVING_S)
        if address != self._me.member.address:
            self._remove(address)

    def dismiss(self, address: str, now_s: float) -> bool:
        """Record that an operator has drained a node, and return whether it was known to be unreachable.

        Its silence is no fault from now on. A node that still serves undoes this with its next answer.
        """
        was_unreachable = address in self.unreachable(now_s) or address in self.vanished
        self._lost.drained(address)
        for node in self._nodes.values():
            if node.known_as == address:
                node.is_drained = True
                node.probes.schedule(now_s)
        return was_unreachable

    def suspect(self, address: str, now_s: float) -> None:
        """Probe a member that did not answer a request, unless it is being probed or has timed out already."""
        for node in self._nodes.values():
            if node.address == address and not node.probes.timeouts and node.probes.began_at_s is None:
                node.probes.schedule(now_s)

    def use_database(self, database: DatabaseId, now_s: float) -> None:
        """Record this node's database and timeline, and probe all others again to compare theirs."""
        self._me = replace(self._me, database=database)
        for node in self._nodes.values():
            node.probes.schedule(now_s)

    def leave(self) -> None:
        """Remove this node from its own members, unless it is the only one."""
        self._is_leaving = True
        self._remove(self._me.member.address)

    def advance(self, now_s: float) -> MemberTableActions:
        """Return what to do now, and when to call again."""
        self._forget(now_s)
        self._lost.advance({node.known_as for node in self._nodes.values() if node.listed}, now_s)
        due = {address: node for address, node in self._nodes.items() if node.is_due(now_s)}
        for node in due.values():
            node.probes.began_at_s = now_s
            node.probes.due_at_s = None
        self._settle(now_s)
        is_changed = self._members != self._published
        self._published = self._members
        waking = [node.wake_at_s for node in self._nodes.values() if node.wake_at_s is not None]
        waking += self._lost.expiries_s(now_s)
        if self._change is not None:
            waking.append(self._change.effective_at_s)
        return MemberTableActions(frozenset(due), min(waking, default=None), self._members if is_changed else None)

    def _probed(self, address: str) -> tuple[NodeRecord | None, float]:
        """End a node's probe, and return the node and when the probe began.

        The node is None if it was not being probed, or has been forgotten since.
        """
        node = self._nodes.get(address)
        if node is None or node.probes.began_at_s is None:
            return None, NEVER_S
        probed_at_s = node.probes.began_at_s
        node.probes.began_at_s = None
        node.probes.has_result = True
        return node, probed_at_s

    def _refusal_reason(self, info: NodeInfo) -> str:
        """Return why a node cannot be a member of this cluster; empty if it can."""
        me = self._me
        if info.cluster != me.cluster:
            return f"it is of cluster {info.cluster}, this node of cluster {me.cluster}"
        if me.protocols.common_with(info.protocols) is None:
            return f"it speaks peer protocol {info.protocols}, this node speaks {me.protocols}"
        if not 1 <= info.member.weight <= MAX_WEIGHT:
            return f"its weight is {info.member.weight}, not 1 to {MAX_WEIGHT}"
        if info.member.address == me.member.address and info.member != me.member:
            return f"it says that peers reach it at {info.member.address}, as this node does"
        return ""

    def _refuse(self, node: NodeRecord, reason: str, now_s: float) -> None:
        node.move_to(MemberState.INCOMPATIBLE, now_s, refusal=reason)
        node.probes.schedule(now_s + _REFUSED_S)

    def _enter(self, node: NodeRecord, member: Member, now_s: float) -> None:
        node.move_to(MemberState.SERVING, now_s)
        renewal_s = _RENEWAL_S * (0.75 + 0.5 * self._chance())
        node.probes.schedule(now_s + (renewal_s if node.listed else _UNLISTED_S))
        is_new = self._lost.served(member, now_s)
        if is_new:
            self._call_roll(now_s)

    def _call_roll(self, now_s: float) -> None:
        """Probe the members soon, to tell whether a new node has joined beside them or in place of one.

        Their last answers may be a minute old. One that fails before its next would count as replaced by the new node.
        """
        pause_s = len(self._nodes) / _MAX_ROLL_CALL_RATE
        for node in self._nodes.values():
            if node.member and node.probes.answered_at_s < now_s and node.probes.began_at_s is None:
                node.probes.schedule(max(now_s, node.probes.answered_at_s + pause_s))

    def _is_dead(self, node: NodeRecord) -> bool:
        if node.is_drained:
            return True
        # A node that has lost the backend has often lost its peers too, and must not shrink its ring for that.
        if self._is_backend_lost:
            return False
        if node.listed is None:
            return node.probes.timeouts >= _UNLISTED_TIMEOUTS
        return node.probes.timeouts >= _TIMEOUTS and self._answered_at_s > node.probes.first_timeout_at_s

    def _probe_another(self, now_s: float) -> None:
        """Probe the member that is due next at once, to find out whether this node is cut off.

        Members that have timed out are left out: they are probed soon anyway, and two of them would trigger each other.
        """
        others = [
            (node.probes.due_at_s, address)
            for address, node in self._nodes.items()
            if node.member and not node.probes.timeouts
        ]
        waiting = [(at_s, address) for at_s, address in others if at_s is not None]  # else it is being probed now
        if waiting:
            self._nodes[min(waiting)[1]].probes.schedule(now_s)

    def _forget(self, now_s: float) -> None:
        for address, node in tuple(self._nodes.items()):
            if node.is_unused and now_s >= node.damping.remembered_until_s:
                del self._nodes[address]

    def _settle(self, now_s: float) -> None:
        """Adopt the decided members, once no other change has followed for long enough."""
        decided = self._decided()
        if decided == self._members:
            self._change = None
            return
        if self._change is None:
            self._change = _PendingMembers(decided, now_s, now_s)
        elif self._change.members != decided:
            self._change = _PendingMembers(decided, self._change.began_at_s, now_s)
        if now_s >= self._change.effective_at_s:
            self._members = decided
            self._change = None

    def _decided(self) -> frozenset[Member]:
        """Return the nodes that serve, each once, even if the backend lists it under several names."""
        serving: dict[str, Member] = {}
        for listed_as, node in sorted(self._nodes.items()):
            # Of several records for one node, prefer the one that is listed under the node's own address.
            if node.member is not None and (listed_as == node.address or node.address not in serving):
                serving[node.address] = node.member
        # A ring is never empty, so a node that leaves stays in its own if it is the last.
        if not (self._is_leaving and serving):
            serving[self._me.member.address] = self._me.member
        return frozenset(serving.values())

    def _remove(self, address: str) -> None:
        """Remove one member at once; other changes still have to settle."""
        # A ring is never empty. If this was the last member, adopt the decided members without waiting.
        self._members = frozenset(member for member in self._members if member.address != address) or self._decided()


@dataclass(frozen=True, slots=True)
class _PendingMembers:
    """Members that are decided but not published yet, with the times of the first and the last decision."""

    members: frozenset[Member]
    began_at_s: float
    decided_at_s: float

    @property
    def effective_at_s(self) -> float:
        return min(self.decided_at_s + _SETTLE_S, self.began_at_s + _MAX_SETTLE_S)


def _other_database(theirs: DatabaseId | None, ours: DatabaseId | None) -> str:
    """Return why a node is kept out for its database; empty if both are the same, or one is unknown."""
    if not theirs or not ours or theirs == ours:
        return ""
    is_copy = theirs.mark == ours.mark
    kind = "another copy of the database, as after a failover or a restore" if is_copy else "another database"
    return f"it uses {kind}; compare database.uri of both nodes (it has {theirs}, this node {ours})"
