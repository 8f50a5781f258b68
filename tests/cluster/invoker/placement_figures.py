"""Prints the table on the placement of tenants in docs/design/scaling.md."""

from __future__ import annotations

import random
from collections import Counter

from ringward.cluster.member import Member
from tests.cluster.invoker.test_placement import Node, question

WARM_UP, CHECKS = 40_000, 60_000


def row(nodes: int, tenants: int, skew: int) -> str:
    """skew: the exponent of Zipf's law for the popularity of tenants."""
    chance = random.Random(1)
    node = Node(Member(f"node-{number}:5000", "abc"[number % 3]) for number in range(nodes))
    weights = [1 / (rank + 1) ** skew for rank in range(tenants)]
    asked = chance.choices([f"tenant-{rank}" for rank in range(tenants)], weights, k=WARM_UP + CHECKS)
    placed = [(node.placement.place(one, question(f"u{chance.randrange(5_000)}", "d1")), one) for one in asked]
    busiest = max(Counter(owner for owner, _ in placed[WARM_UP:]).values()) * nodes / CHECKS
    held = len(set(placed[WARM_UP:])) / nodes
    return f"| {tenants} | {'Zipf' if skew else 'equal'} | {nodes} | {held:.0f} | {busiest:.2f} |"


if __name__ == "__main__":
    for load in ((1, 0), (30, 0), (1_000, 0), (1_000, 1)):
        for size in (9, 30):
            print(row(size, *load))  # noqa: T201
