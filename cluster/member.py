"""A member of the cluster, and the texts by which membership backends carry it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

_ADDRESS = re.compile(r"(?:[A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.]+\]):(?P<port>[0-9]{1,5})", re.ASCII)
_WEIGHT = re.compile(r"[1-9][0-9]{0,8}", re.ASCII)


@dataclass(frozen=True, slots=True, order=True)
class Member:
    """One node of the cluster.

    address: ``host:port`` at which peers reach it, unique in the cluster. zone: its availability zone, empty for none.
    weight: its share of the keys relative to the others', at least 1. release: of the software it runs.
    """

    address: str
    zone: str = ""
    weight: int = 1
    release: str = ""


def member_to_texts(member: Member) -> dict[str, str]:
    """All of a member except its address."""
    return {"zone": member.zone, "weight": str(member.weight), "release": member.release}


def member_from_texts(address: str, texts: Mapping[str, object]) -> Member:
    """The member with these texts; other names are ignored. Raises ValueError, with the reason, if it can't be read."""
    match = _ADDRESS.fullmatch(address)
    if match is None or not 0 < int(match["port"]) < 1 << 16:
        raise ValueError(f"expected host:port as address, got {address!r}")
    values = {name: texts.get(name) for name in ("zone", "weight", "release")}
    for name, text in values.items():
        if not isinstance(text, str):
            raise ValueError(f"expected a text as {name}, got {text!r}")  # noqa: TRY004 - it is input, not a bug
    weight = str(values["weight"])
    if not _WEIGHT.fullmatch(weight):
        raise ValueError(f"expected a weight of at least 1, got {weight!r}")
    return Member(address, zone=str(values["zone"]), weight=int(weight), release=str(values["release"]))


@dataclass(frozen=True, slots=True)
class MembershipCounts:
    """Members that joined and left since the node started, and how often the backend was lost."""

    joined: int = 0
    left: int = 0
    engine_losses: int = 0
