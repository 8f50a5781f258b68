"""Decides which member of the cluster owns a key, by consistent hashing with weights.

The hash space is a circle of 64-bit numbers. Each member has the same number of points on it, at hashes of its address.
A key belongs to the member for which the distance from the key to the member's next point, divided by its weight, is
least. So shares are in proportion to weights, and the number of points does not depend on weights. A member's distance
does not depend on other members, so a new member takes keys and moves none between others. With equal weights this is
plain consistent hashing.
Source: Karger et al., Consistent Hashing and Random Trees, 1997; Schindelhauer and Schomaker, Weighted Distributed
Hash Tables, 2005 (the linear method).

uhashring computes the points of each member. Its own weights are not used, since they multiply the points: a member of
weight 100 would have 204 800, which take 0.1 to 0.2 s to compute. And where two points are equal, the member
added last would win, so owners would depend on the order of joining. See docs/adr/0009-ring-and-membership.md.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

from uhashring import HashRing
from xxhash import xxh3_64_intdigest

from ringward.cluster.member import Member

MAX_WEIGHT = 100
SPACE = 1 << 64
"""The number of positions on the ring."""

_POINTS = 2_048
"""The number of points of each member.

A member's share then deviates by 1/sqrt(points) = 2.2 %, so one in 2000 rings of 100 has a member that is 10 % off.
"""
_SORTED_AT_ONCE = 4_096  # points; sorting blocks all other threads, and this many take about a millisecond
_STRIP_BITS = 52
_STRIPS = SPACE >> _STRIP_BITS  # parts of the space with an index of their own: a lookup stays within few cache lines


@dataclass(frozen=True, slots=True, repr=False)
class Ring:
    """An immutable assignment of all keys to members.

    An *arc* is a range of positions with one owner. Each change of members makes a new ring. Rings with equal members
    are equal.

    Attributes:
        members: Sorted by address. Never empty, and no address occurs twice.
    """

    members: tuple[Member, ...]
    _points: Mapping[str, Sequence[int]] = field(compare=False)  # of each address, in order
    _ends: array[int] = field(compare=False)  # of the arcs, in order; the last is the end of the space
    _owners: Sequence[str] = field(compare=False)  # of the arcs
    _strips: array[int] = field(compare=False)  # the first arc that ends in each strip or later, and one more
    _fair_shares: Mapping[str, float] = field(compare=False)  # of each address
    _zones: Mapping[str, str] = field(compare=False)  # of each address
    _zone_shares: Mapping[str, float] = field(compare=False)

    @classmethod
    def of(cls, members: Iterable[Member], known: Ring | None = None) -> Ring:
        """Build the ring of these members, given in any order.

        100 members take about 0.35 s, a third of that if nearly all are known, and at least twice as long if weights
        differ. So call it in a thread; each of its steps holds the interpreter lock for about a millisecond.

        Args:
            known: A ring whose members' points are reused.

        Raises:
            ValueError: If there is no member, two have one address, or a weight is not from 1 to MAX_WEIGHT.
        """
        ordered = tuple(sorted(members))
        _validate_members(ordered)
        reused = {} if known is None else known._points  # noqa: SLF001 - of the same class
        points = {member.address: reused.get(member.address) or _points_of(member.address) for member in ordered}
        find_arcs = _arcs_of_equals if len({member.weight for member in ordered}) == 1 else _arcs_of_unequals
        ends, owners = find_arcs(ordered, points)
        total_weight = sum(member.weight for member in ordered)
        fair_shares = {member.address: member.weight / total_weight for member in ordered}
        zones = {member.address: member.zone for member in ordered}
        zone_shares = dict.fromkeys(zones.values(), 0.0)
        for address, zone in zones.items():
            zone_shares[zone] += fair_shares[address]
        return cls(ordered, points, ends, owners, _index(ends), fair_shares, zones, zone_shares)

    def __len__(self) -> int:
        return len(self.members)

    def __repr__(self) -> str:
        return f"<Ring of {len(self.members)}: {', '.join(member.address for member in self.members[:3])}, …>"

    def owner(self, key: bytes) -> str:
        """Return the address of the member that owns a key."""
        position = xxh3_64_intdigest(key)
        strip = position >> _STRIP_BITS
        return self._owners[bisect_left(self._ends, position, self._strips[strip], self._strips[strip + 1])]

    def fair_share(self, address: str) -> float:
        """Return the share of all keys, 0 to 1, that a member should own by its weight."""
        return self._fair_shares[address]

    def zone(self, address: str) -> str:
        """Return the zone of a member."""
        return self._zones[address]

    def zone_share(self, zone: str) -> float:
        """Return the sum of the fair shares of a zone's members."""
        return self._zone_shares[zone]

    def shares(self) -> Mapping[str, float]:
        """Return the exact share of the space, 0 to 1, that each member owns.

        This visits all arcs.
        """
        owned = dict.fromkeys((member.address for member in self.members), 0)
        first = 0
        for last, owner in zip(self._ends, self._owners, strict=True):
            owned[owner] += last - first + 1
            first = last + 1
        return {address: positions / SPACE for address, positions in owned.items()}


def position_of(key: bytes) -> int:
    """Return the position of a key.

    It is the key's 64-bit XXH3 without a seed, and so the same on all machines and in all releases.
    """
    return xxh3_64_intdigest(key)


def _validate_members(members: Sequence[Member]) -> None:
    if not members:
        raise ValueError("a ring has members")
    for one, other in pairwise(members):
        if one.address == other.address:
            raise ValueError(f"two members at {one.address}")
    for member in members:
        if not 1 <= member.weight <= MAX_WEIGHT:
            raise ValueError(f"the weight of {member.address} is {member.weight}, not 1 to {MAX_WEIGHT}")


def _points_of(address: str) -> Sequence[int]:
    """Return the sorted positions of a member's points, in 1 to 2 ms."""
    continuum = HashRing([address], vnodes=_POINTS, hash_fn=lambda point: xxh3_64_intdigest(point.encode()))
    return array("Q", sorted(continuum.ring))


def _arcs_of_equals(members: Sequence[Member], points: Mapping[str, Sequence[int]]) -> tuple[array[int], list[str]]:
    """Return the ends and owners of the arcs, for members of equal weight.

    Each point ends an arc of its member. Of equal points, the first address wins.
    """
    ends = array("Q")
    owners = list[str]()
    for low, high in _parts(points):
        owner_at: dict[int, str] = {}
        for member in reversed(members):
            owner_at.update(dict.fromkeys(_between(points[member.address], low, high), member.address))
        ends_here = sorted(owner_at)
        ends.extend(ends_here)
        owners.extend(map(owner_at.__getitem__, ends_here))
    # The ring wraps around: the keys after the last point belong to the owner of the first.
    ends.append(SPACE - 1)
    owners.append(owners[0])
    return ends, owners


def _arcs_of_unequals(members: Sequence[Member], points: Mapping[str, Sequence[int]]) -> tuple[array[int], list[str]]:
    """Return the ends and owners of the arcs, found by a sweep from the highest point to the lowest.

    The sweep starts with the lowest point of each member, one circle further up. Those points decide who owns the end
    of the space.
    """
    sweep = _Sweep()
    wrapped = ((points[m.address][0] + SPACE, m.weight, m.address) for m in members)
    for point in sorted(wrapped, reverse=True):
        sweep.meet(*point)
    sweep.begin()
    for low, high in reversed(_parts(points)):
        here = [(point, m.weight, m.address) for m in members for point in _between(points[m.address], low, high)]
        for point in sorted(here, reverse=True):
            sweep.meet(*point)
    sweep.descend(-1)
    sweep.ends.reverse()
    sweep.owners.reverse()
    return sweep.ends, sweep.owners


class _Claim(NamedTuple):
    """A point that owns, or may own, positions below it.

    Attributes:
        overtaken_at: At this position and below it, the next claim on the stack wins.
    """

    position: int
    weight: int
    owner: str
    overtaken_at: int


_NEVER = -1  # below every position


class _Sweep:
    """Finds the owners of all positions, given the points from high to low, and of equal points the heaviest first.

    The stack holds the claims that own the present position or may own a lower one. The owner is on top, and beneath
    each claim is the one that will overtake it. That one is heavier: with growing distance to both points, weight
    decides. A new point is at distance zero, so it owns at once, and claims that are not heavier are dropped.

    Attributes:
        ends: The ends of the arcs, from high to low.
        owners: The owners of those arcs.
    """

    def __init__(self) -> None:
        self.ends = array("Q")
        self.owners: list[str] = []
        self._stack: list[_Claim] = []

    def begin(self) -> None:
        """Descend to the highest position of the space, and start recording arcs there."""
        self.descend(SPACE - 1)
        self._end(SPACE - 1)

    def meet(self, position: int, weight: int, owner: str) -> None:
        """Descend to a point, which owns the positions from there on."""
        self.descend(position)
        stack = self._stack
        while stack and stack[-1].weight <= weight:
            stack.pop()
        overtaken_at = _NEVER
        while stack:
            overtaken_at = _overtaking(position, weight, stack[-1])
            if overtaken_at > stack[-1].overtaken_at:
                break
            # That claim would itself be overtaken before it overtakes the new one, so it never owns anything.
            stack.pop()
        stack.append(_Claim(position, weight, owner, overtaken_at if stack else _NEVER))
        self._end(position)

    def descend(self, position: int) -> None:
        """Let claims overtake each other, down to just above a position."""
        stack = self._stack
        while stack and stack[-1].overtaken_at > position:
            overtaken_at = stack.pop().overtaken_at
            self._end(overtaken_at)

    def _end(self, position: int) -> None:
        """Begin an arc of the top claim, downwards from this position."""
        if position >= SPACE:
            return
        # An arc that began at the same position is empty.
        if self.ends and self.ends[-1] == position:
            self.ends.pop()
            self.owners.pop()
        self.ends.append(position)
        self.owners.append(self._stack[-1].owner)


def _overtaking(position: int, weight: int, heavier: _Claim) -> int:
    """Return the highest position at which a heavier claim further up wins against a point."""
    # The heavier claim wins at x if (heavier.position - x) / heavier.weight < (position - x) / weight. This is that
    # inequality, solved for x in integers.
    return (position * heavier.weight - heavier.position * weight - 1) // (heavier.weight - weight)


def _parts(points: Mapping[str, Sequence[int]]) -> Sequence[tuple[int, int]]:
    """Divide the space, in ascending order, into parts with few enough points to sort at once."""
    count = sum(map(len, points.values())) // _SORTED_AT_ONCE + 1
    bounds = [SPACE * part // count for part in range(count + 1)]
    return tuple(pairwise(bounds))


def _between(points: Sequence[int], low: int, high: int) -> Sequence[int]:
    return points[bisect_left(points, low) : bisect_left(points, high)]


def _index(ends: array[int]) -> array[int]:
    """Return for each strip the first arc that ends in it or later, plus one entry past the last arc."""
    return array("Q", (bisect_left(ends, strip << _STRIP_BITS) for strip in range(_STRIPS + 1)))
