"""A table among nodes that answer as they are told to, in a time of its own."""

from __future__ import annotations

from collections.abc import Iterable

from ringward.cluster.member import Member
from ringward.cluster.membership.member_table import MemberTable
from ringward.cluster.peers.node_info import PROTOCOLS, NodeInfo, NodeState, PeerRefused

SILENT = "silent"
Answer = NodeInfo | PeerRefused | str
"""What a node says when asked who it is; a string for nothing."""


def info(name: str, state: NodeState = NodeState.SERVING, *, zone: str = "", weight: int = 1) -> NodeInfo:
    return NodeInfo("here", PROTOCOLS, Member(f"{name}:5000", zone, weight), state)


def listed(*names: str) -> frozenset[Member]:
    """As an engine without tags has them."""
    return frozenset(Member(f"{name}:5000") for name in names)


class Stage:
    """One table, and what the nodes it may ask say; whom nobody gave an answer is silent.

    published: all member sets so far with the times they became effective. asked: all questions with their times.
    """

    def __init__(self, me: str = "me") -> None:
        self.table = MemberTable(info(me), lambda: 0.5)
        self.now_s = 0.0
        self.answers: dict[str, Answer] = {}
        self.members = frozenset({info(me).member})
        self.published: list[tuple[float, frozenset[Member]]] = []
        self.asked: list[tuple[float, str]] = []
        self._wake_at_s: float | None = None

    @property
    def names(self) -> str:
        """Of those in the set, in order."""
        return " ".join(sorted(member.address.split(":")[0] for member in self.members))

    def say(self, *infos: NodeInfo) -> None:
        for one in infos:
            self.answers[one.member.address] = one

    def hush(self, *names: str) -> None:
        for name in names:
            self.answers[f"{name}:5000"] = SILENT

    def see(self, view: Iterable[Member]) -> None:
        self.table.listed(view, self.now_s)
        self.turn()

    def lose(self) -> None:
        self.table.backend_lost()
        self.turn()

    def farewell(self, name: str) -> None:
        self.table.left(f"{name}:5000", self.now_s)
        self.turn()

    def turn(self) -> None:
        """Do what the table wants done now; nodes answer at once."""
        for _ in range(100):
            actions = self.table.advance(self.now_s)
            self._wake_at_s = actions.wake_at_s
            if actions.members is not None:
                assert actions.members != self.members
                self.members = actions.members
                self.published.append((self.now_s, self.members))
            if not actions.probe:
                return
            for address in sorted(actions.probe):
                self.asked.append((self.now_s, address))
                self._answer(address)
        raise AssertionError(f"the table goes on asking for ever: {self.asked[-3:]}")

    def wait(self, seconds: float) -> None:
        """Let time pass, waking the table when it wants to be."""
        until_s = self.now_s + seconds
        self.turn()
        while self._wake_at_s is not None and self._wake_at_s <= until_s:
            assert self._wake_at_s > self.now_s, "what is due now was done"
            self.now_s = self._wake_at_s
            self.turn()
        self.now_s = until_s

    def gather(self, *names: str) -> None:
        """All of these serve, are listed, and are in."""
        self.say(*map(info, names))
        self.see(listed(*names))
        self.wait(1.0)
        assert set(names) <= set(self.names.split())

    def times_asked(self, name: str) -> list[float]:
        return [at_s for at_s, address in self.asked if address == f"{name}:5000"]

    def _answer(self, address: str) -> None:
        match self.answers.get(address, SILENT):
            case NodeInfo() as shown:
                self.table.answered(address, shown, self.now_s)
            case PeerRefused() as refusal:
                self.table.rejected(address, str(refusal), self.now_s)
            case _:
                self.table.timed_out(address, self.now_s)
