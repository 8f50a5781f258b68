"""Names the effects that a node refuses, unless a call asks for them in the header ``ringward-allow``."""

from __future__ import annotations

from enum import StrEnum

from ringward.model.errors import InvalidRequest

ALLOW = "ringward-allow"
"""The header. Its value lists allowances, with commas between them."""

_MAX_QUOTED = 100


class Allowance(StrEnum):
    """An effect that a caller may ask for."""

    LIFTED_BANS = "lifted-bans"
    """A schema version may orphan stored bans."""

    REVIVED_GRANTS = "revived-grants"
    """A schema version may make orphaned grants count again."""

    INEFFECTIVE_ROWS = "ineffective-rows"
    """A write may store what has no effect, such as a ban that bans nobody. Restores and copies ask for it."""

    KEPT_GRANTS = "kept-grants"
    """A delete leaves the grant of a relationship with a condition. Copies ask for it, since they name every row."""


def parse_allowances(text: str) -> frozenset[Allowance]:
    """Return the allowances that a value of the header names, or raise InvalidRequest for an unknown one."""
    names = {name.strip() for name in text.lower().split(",")} - {""}
    if unknown := names.difference(Allowance):
        raise InvalidRequest(f"{ALLOW}: expected some of {', '.join(Allowance)}, got {min(unknown)[:_MAX_QUOTED]!r}")
    return frozenset(map(Allowance, names))
