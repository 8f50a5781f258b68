"""Defines a member of the cluster, and the strings in which membership backends carry it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

_ADDRESS = re.compile(r"(?:[A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.]+\]):(?P<port>[0-9]{1,5})", re.ASCII)
_WEIGHT = re.compile(r"[1-9][0-9]{0,8}", re.ASCII)


@dataclass(frozen=True, slots=True, order=True)
class Member:
    """One node of the cluster.

    Attributes:
        address: The ``host:port`` at which peers reach it, unique in the cluster.
        zone: Its availability zone; empty for none.
        weight: Its share of the keys relative to the other members, at least 1.
        release: The version of Ringward that it runs.
    """

    address: str
    zone: str = ""
    weight: int = 1
    release: str = ""


class AbsenceKind(StrEnum):
    """How a node's silence is judged; the values are those of ``ClusterNode.absence`` in the API."""

    RECENT = "recent"  # unannounced, and within the grace period
    OVERDUE = "overdue"  # unannounced, and past it
    LEFT = "left"  # announced and within the grace period, or drained
    STOPPED = "stopped"  # announced, and still listed after it


def member_to_texts(member: Member) -> dict[str, str]:
    """Return all fields of a member except its address, as strings."""
    return {"zone": member.zone, "weight": str(member.weight), "release": member.release}


def member_from_texts(address: str, texts: Mapping[str, object]) -> Member:
    """Parse a member from the result of ``member_to_texts``, ignoring other names.

    Raises ValueError with the reason if a field is invalid.
    """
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
    """Counts the members that joined and left since the node started.

    Attributes:
        engine_losses: How often the connection to the membership backend was lost.
    """

    joined: int = 0
    left: int = 0
    engine_losses: int = 0
