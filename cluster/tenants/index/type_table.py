"""Keeps the state of each entity type of a loaded tenant.

SHARED  ──▸ MOVING  ──▸ PACKED      a type that has outgrown the shared part; back to SHARED if packing fails
MISSING ──▸ PACKING ──▸ PACKED      a larger type of a large tenant; back to MISSING if packing fails
any     ──▸ MISSING                 dropped for lack of room
any     ──▸ OUTDATED ──▸ MISSING    dropped because of a gap, until the next load attempt begins
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto

from ringward.cluster.tenants.index.estimates import MissingType
from ringward.cluster.tenants.index.part import Part


class TypeState(Enum):
    """Where the rows of an entity type are."""

    SHARED = auto()  # in the shared part, as is any type that no count has shown
    MOVING = auto()  # in the shared part, which answers while the type is being packed
    PACKING = auto()  # being packed; the store answers meanwhile
    PACKED = auto()
    MISSING = auto()  # not loaded yet, or there is no room for it
    OUTDATED = auto()  # its rows in a gap were not read, so it must be loaded again


class TypeTable:
    """The states of a tenant's types, with the data of each state.

    Attributes:
        packed: The part of each type that is MOVING, PACKING or PACKED.
        missing: The size of each type that memory cannot answer for: PACKING, MISSING or OUTDATED.
    """

    __slots__ = ("_missing", "_packed", "_states", "missing", "packed")

    def __init__(self, missing: Mapping[str, MissingType]) -> None:
        self._states = dict.fromkeys(missing, TypeState.MISSING)
        self._packed: dict[str, Part] = {}
        self._missing = dict(missing)
        self.packed: Mapping[str, Part] = self._packed
        self.missing: Mapping[str, MissingType] = self._missing

    @property
    def has_outdated(self) -> bool:
        """Whether a type was dropped for another reason than room, so that another attempt may load it."""
        return TypeState.OUTDATED in self._states.values()

    def state_of(self, entity_type: str) -> TypeState:
        """Return the state of a type."""
        return self._states.get(entity_type, TypeState.SHARED)

    def begin_attempt(self) -> None:
        """Record that a load attempt now considers all types that are not held."""
        for entity_type, state in self._states.items():
            if state is TypeState.OUTDATED:
                self._states[entity_type] = TypeState.MISSING

    def begin_packing(self, entity_type: str, part: Part) -> None:
        """Register the part into which a type is scanned."""
        is_shared = self.state_of(entity_type) is TypeState.SHARED
        self._states[entity_type] = TypeState.MOVING if is_shared else TypeState.PACKING
        self._packed[entity_type] = part

    def finish_packing(self, entity_type: str) -> None:
        """Record that a type's packed part answers from now on."""
        self._states[entity_type] = TypeState.PACKED
        self._missing.pop(entity_type, None)

    def cancel_packing(self, entity_type: str) -> None:
        """Return a type to its state before ``begin_packing``, unless it was packed or dropped since."""
        state = self.state_of(entity_type)
        if state in (TypeState.MOVING, TypeState.PACKING):
            self._states[entity_type] = TypeState.SHARED if state is TypeState.MOVING else TypeState.MISSING
            del self._packed[entity_type]

    def drop(self, entity_type: str, state: TypeState, size: MissingType) -> Part | None:
        """Make a type MISSING or OUTDATED, and return its packed part if it had one."""
        self._states[entity_type] = state
        self._missing[entity_type] = size
        return self._packed.pop(entity_type, None)
