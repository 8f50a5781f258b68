"""Tells which rows can deny access under a tenant's schema."""

from __future__ import annotations

from collections.abc import Collection
from functools import cached_property

from ..declarations import field_values
from ..rows import Difference, Row, StoredRows


class Denials:
    """The schema's answers, read when they are first needed, since most deliveries need none.

    Members are given as ``type.name``. Everything raises CallFailed.
    """

    def __init__(self, stored: StoredRows) -> None:
        self._stored = stored

    @property
    def bans(self) -> Collection[str]:
        """The members that only deny access."""
        return self._denying[0]

    @property
    def mixed(self) -> Collection[str]:
        """The members that can both deny and allow it."""
        return self._denying[1]

    def may_deny(self, row: Row | Difference) -> bool:
        """Return whether a row is of ``bans`` or ``mixed``."""
        return member_of(row) in self.bans or member_of(row) in self.mixed

    def is_link(self, row: Row | Difference) -> bool:
        """Return whether a row may deny access through its subject's rows: it is a userset, or an arrow follows it."""
        return self.may_deny(row) and (bool(row[5]) or member_of(row) in self._followed)

    @cached_property
    def _denying(self) -> tuple[Collection[str], Collection[str]]:
        return self._stored.bans()

    @cached_property
    def _followed(self) -> set[str]:
        return {
            f"{kind}.{arrow.relation}"
            for kind, definition in self._stored.schema().entity_definitions.items()
            for arrow in field_values([*definition.permissions.values()], "tupleSet")
        }


def member_of(row: Row | Difference) -> str:
    """Return the relation or attribute of a row, as ``type.name``."""
    return f"{row[0]}.{row[2]}"
