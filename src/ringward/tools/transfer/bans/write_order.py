"""Orders the writes of an import or a repair, so that no state in between allows what the last one denies.

An import adds rows in *stages*: bans, then rows that can both deny and allow, then grants. A *switch* is a boolean
attribute that can only allow, so its value false counts as a ban. A repair also deletes. It first makes the changes
that only take access away, and last those that only give it. No order is safe among the rows that can do both, such as
the members of groups of which some are viewers and others are blocked; ``mixed_change.py`` changes those together.

If it rejects a row that may be a ban, an import stops after its first stage, and a repair after its first phase.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

from ringward.model.attributes import Attribute, AttributeKind, EntityAttribute
from ringward.model.periods import Relationship
from ringward.schema.compiled import CompiledSchema
from ringward.schema.dependencies import MemberKind
from ringward.schema.restrictions import Restrictions, is_default, member_of
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.data_text import DataItem, Stored
from ringward.tools.transfer.source import Conditional, RowItem


class Stage(IntEnum):
    """When an import writes an item."""

    BANS = 0
    MIXED = 1
    GRANTS = 2


class RepairPhase(IntEnum):
    """When a repair makes a change."""

    BAN_OR_REVOKE = 0
    MIXED = 1
    GRANT = 2
    LIFT = 3


class PhaseChanges(NamedTuple):
    """The changes of one phase."""

    deleted: Sequence[Stored]
    written: Sequence[DataItem]


class WriteOrder:
    """The stage and the phase of each relation and attribute of a schema.

    Args:
        schema: The tenant's latest. If that is unknown, every row may both deny and allow.
        replaces_values: False if no attribute is stored or given twice, so that switches need no order.

    Attributes:
        has_bans: Whether any row may be a ban.
        has_stages: Whether an import has more than one stage.
        digest: Changes with the stages, and is the same in all processes.
    """

    def __init__(self, schema: CompiledSchema | None, *, replaces_values: bool = True) -> None:
        self._stages: dict[MemberKind, Stage] = {}
        self._switches: dict[MemberKind, str] = {}  # each with its new name, which differs during a rename
        # A name that the latest version lacks has no effect on checks.
        self._undeclared = Stage.GRANTS if schema else Stage.MIXED
        if schema:
            restrictions = Restrictions(schema)
            stored = (
                (each.name, name) for each in schema.entities.values() for name in (*each.relations, *each.attributes)
            )
            self._stages = dict.fromkeys((*stored, *schema.new_names.names), Stage.GRANTS)
            for kind in restrictions.stored_bans():
                self._stages[kind] = Stage.BANS if restrictions.only_denies(kind) else Stage.MIXED
            for (entity_type, name), stage in self._stages.items():
                new_name = schema.new_names.name(entity_type, name)
                attributes = schema.entities[entity_type].attributes
                if replaces_values and stage is Stage.GRANTS and attributes.get(new_name) is AttributeKind.BOOLEAN:
                    self._switches[entity_type, name] = new_name
        early = sorted((kind, int(stage)) for kind, stage in self._stages.items() if stage is not Stage.GRANTS)
        self.has_bans = bool(early) or schema is None
        self.has_stages = self.has_bans or bool(self._switches)
        self.digest = f"{zlib.crc32(ascii([*early, *sorted(self._switches)]).encode()):08x}"

    def stage_of(self, item: RowItem) -> Stage:
        """Return the stage of an item; the last one if it cannot be written."""
        if isinstance(item, Relationship):
            key = item.key
            return self._stages.get((key[0], key[2]), self._undeclared)
        if isinstance(item, PatternChange):
            return self.stage_of(item.write[0])  # the other rows hold its condition
        if isinstance(item, Attribute):
            if is_default(item) and self.switch_of(item):
                return Stage.BANS
            # A value replaces the stored one, so it may lift a ban. All values share a stage, since the last counts.
            return max(self._stages.get(member_of(item), self._undeclared), Stage.MIXED)
        return Stage.GRANTS

    def switch_of(self, item: RowItem) -> EntityAttribute | None:
        """Return the switch that an item sets, if any."""
        if isinstance(item, Attribute) and (name := self._switches.get(member_of(item))):
            return EntityAttribute(item.entity_type, item.entity_id, name)
        return None

    def phase_of(self, kind: MemberKind, *, is_added: bool) -> RepairPhase:
        """Return the phase of a change.

        Args:
            is_added: False for a deletion, and for setting a boolean to false.
        """
        stage = self._stages.get(kind, self._undeclared)
        if stage is Stage.MIXED:
            return RepairPhase.MIXED
        if stage is Stage.BANS:
            return RepairPhase.BAN_OR_REVOKE if is_added else RepairPhase.LIFT
        return RepairPhase.GRANT if is_added else RepairPhase.BAN_OR_REVOKE

    def in_phases(self, deleted: Iterable[Stored], written: Iterable[DataItem]) -> Iterator[PhaseChanges]:
        """Yield the changes of each phase in turn, even if it has none."""
        deletions: dict[RepairPhase, list[Stored]] = {phase: [] for phase in RepairPhase}
        writes: dict[RepairPhase, list[DataItem]] = {phase: [] for phase in RepairPhase}
        for row in deleted:
            deletions[self.phase_of(member_of(row), is_added=False)].append(row)
        for item in written:
            writes[self.phase_of(member_of(item), is_added=not is_default(item))].append(item)
        return (PhaseChanges(deletions[phase], writes[phase]) for phase in RepairPhase)

    def may_be_ban(self, kind: MemberKind) -> bool:
        """Return whether a row of a relation or attribute may be meant as a ban, as it may if the name is unknown."""
        return self.has_bans and self._stages.get(kind) is not Stage.GRANTS

    def may_be_meant_as_ban(self, item: RowItem) -> bool:
        """Return whether an item of a rejected row may stand for a ban, as it may if its name is unknown."""
        if isinstance(item, Relationship | Attribute):
            return self.may_be_ban(member_of(item))
        if isinstance(item, PatternChange):
            return self.may_be_meant_as_ban(item.write[0])
        if isinstance(item, Conditional):
            return self.may_be_meant_as_ban(item.relationship)
        return any(map(self.may_be_meant_as_ban, item.meant)) if item.meant else self.has_bans
