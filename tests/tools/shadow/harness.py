"""Data, types and a recording observer for tests of ``ringward shadow``."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any

from ringward.tools.shadow.observed import ObservedCall
from tests.support.commands import SCHEMA, Run

DATA = ("document:plan#owner@user:ann", "document:plan#owner@team:a#member", "team:a#member@user:bob")
CHECK = "/base.v1.Permission/Check"
Start = Callable[..., Any]
Tenants = Callable[[str], Run]


def fill(ringward: Run) -> None:
    """Write the schema and the data that both systems have."""
    ringward("schema", "write", "-", stdin=SCHEMA)
    ringward("data", "write", *DATA)


class Recorder:
    """Keeps what the relay would hand to the comparing process."""

    def __init__(self) -> None:
        self.passed_on = 0
        self.skipped: Counter[str] = Counter()
        self.calls: list[ObservedCall] = []

    def skip(self, _path: str, reason: str) -> None:
        self.skipped[reason] += 1

    def put(self, call: ObservedCall) -> None:
        self.calls.append(call)
