"""Changes the *mixed* rows, which can both deny and allow, so that no check gains by seeing only some of the changes.

No order is safe among such rows, so they change in one transaction. If they are too many for that, they go in batches
only if the tenant grants nothing yet that they affect, as during its first import. Otherwise the command stops.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from functools import partial

import grpc
from google.protobuf.message import Message

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1.changes_pb2 import ApplyResponse
from ringward.schema.compiled import CompiledSchema
from ringward.schema.dependencies import MemberKind
from ringward.schema.restrictions import Restrictions, member_of
from ringward.schema.satisfiable import satisfiable
from ringward.sdk.change_parts import APPLY_PARTS, change_parts, extra_time_s
from ringward.tools.client.change_request import PatternChange, change_part, joined
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem, Stored, pattern_of
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.transfer.bans.stored_states import read_member
from ringward.tools.transfer.bans.write_order import PhaseChanges
from ringward.tools.transfer.source import RowRules, Writable, are_permanent
from ringward.tools.transfer.writing import REFUSALS, copying, write_items

_log = logging.getLogger(__name__)

_MANY_ROWS = 300_000  # about what a node takes by default

MAX_ROWS = 1_000_000
"""The most rows that a command holds in memory for one transaction."""

TOO_MANY_ROWS = f"there are more than {MAX_ROWS}"


def split_refusal(reason: str) -> str:
    """Return the error of a command that has stopped, since it cannot change the mixed rows together."""
    return (
        f"the rows that can both deny and allow access must change in one transaction, and cannot: {reason}. They are"
        " unchanged, and so are the grants that follow them. Correct the cause, or pass --allow-split-bans to change"
        " them in batches, between which checks may allow too much"
    )


class MixedChange:
    """The changes of mixed rows in one import, repair or copied transaction.

    Tell it what to ``expect``. If it then ``needs_transaction``, ``commit`` the changes. The methods raise CallFailed.

    Args:
        node: A client that is not paced.
        schema: The tenant's latest; None if that is unknown.
        allows_split: Whether the user accepts batches even if they are unsafe.

    Attributes:
        size: The number of expected changes.
    """

    def __init__(self, node: NodeClient, schema: CompiledSchema | None, *, allows_split: bool) -> None:
        self.node = node
        self.size = 0
        self._schema = schema
        self._rules = RowRules(schema)
        self.allows_split = allows_split
        self._has_warned = False
        self._added: set[MemberKind] = set()
        self._removed: set[MemberKind] = set()

    def expect(self, size: int, *, added: Iterable[MemberKind] = (), removed: Iterable[MemberKind] = ()) -> None:
        """Count changes that add and remove rows of some members. Replacing a row does both."""
        self.size += size
        self._added.update(added)
        self._removed.update(removed)

    def expect_write(self, item: Writable, *, replaces: bool = False) -> None:
        """Count a write. Only that of a relationship can leave what is stored, and does unless it ``replaces``."""
        members = [*map(member_of, item.write if isinstance(item, PatternChange) else [item])]
        self.expect(1, added=members, removed=members if replaces or not isinstance(item, Relationship) else ())

    def needs_transaction(self) -> bool:
        """Return whether to ``commit`` the expected changes, instead of making them in batches."""
        if self.allows_split or self.size <= 1:
            return False
        return self.size <= _MANY_ROWS or not self.may_split()

    def has_effect(self, item: Writable) -> bool:
        """Return whether the latest schema version uses an item. Any other is no part of the transaction."""
        return not self._rules.fault_of(item)

    def key_of(self, item: Attribute) -> EntityAttribute:
        """Return the key of an attribute, which is the same under both names of a rename."""
        return (self._schema.new_names.attribute(item) if self._schema else item).key

    def commit(self, items: Sequence[Writable]) -> str | None:
        """Write at least one item as an import does, but in one transaction, and return its snap token.

        Returns None if the node cannot take that, and batches are safe instead.
        """
        try:
            if len(items) > MAX_ROWS:
                raise CallFailed(TOO_MANY_ROWS, grpc.StatusCode.OUT_OF_RANGE)
            last = {self.key_of(item) if isinstance(item, Attribute) else id(item): item for item in items}
            return self._send([*last.values()])
        except CallFailed as error:
            if error.code not in (*REFUSALS, grpc.StatusCode.UNIMPLEMENTED):
                raise
            if self.may_split():
                return None
            raise CallFailed(split_refusal(str(error)), grpc.StatusCode.FAILED_PRECONDITION) from error

    def expect_copy(self, changes: PhaseChanges) -> Sequence[PatternChange]:
        """Count the changes of a copy, whose writes replace stored rows, and return the items for ``commit``."""
        deleted = [*filter(self._deletion_has_effect, changes.deleted)]
        written = [*filter(self.has_effect, changes.written)]
        self.expect(len(deleted), removed=map(member_of, deleted))
        for item in written:
            self.expect_write(item, replaces=not are_permanent([item]))
        return [
            *(PatternChange(delete=[pattern_of(item)]) for item in deleted),
            *(PatternChange(write=[item]) for item in written),
        ]

    def without_effect(self, changes: PhaseChanges) -> PhaseChanges:
        """Return the changes that ``expect_copy`` leaves out."""
        return PhaseChanges(
            [item for item in changes.deleted if not self._deletion_has_effect(item)],
            [item for item in changes.written if not self.has_effect(item)],
        )

    def copy(self, changes: PhaseChanges) -> PhaseChanges:
        """Commit the changes of a copy if that is needed, and return those that are left to make in batches."""
        items = self.expect_copy(changes)
        is_committed = self.needs_transaction() and self.commit(items) is not None
        return self.without_effect(changes) if is_committed else changes

    def _deletion_has_effect(self, item: Stored) -> bool:
        if isinstance(item, RelationTuple):
            return self.has_effect(Relationship(item))
        return not RowRules(None).fault_of(item)  # its value may be a placeholder

    def _send(self, items: Sequence[Writable]) -> str:
        tenant = self.node.tenant
        deletes = any(isinstance(item, PatternChange) and not item.write for item in items)
        timeout_s = self.node.access.timeout_s + extra_time_s(len(items))
        caller = RetryingCaller(copying(self.node) if deletes else self.node, timeout_s=timeout_s)
        try:
            first, *further = change_parts(items, partial(_encoded, tenant))
        except ValueError as error:
            raise CallFailed(str(error), grpc.StatusCode.OUT_OF_RANGE) from error
        try:
            return caller.call(APPLY_PARTS, first, ApplyResponse, *further).snap_token
        except CallFailed as error:
            plain = [item for item in items if not isinstance(item, PatternChange)]
            if error.code is not grpc.StatusCode.UNIMPLEMENTED or len(plain) < len(items):
                raise
            return write_items(caller, tenant, plain, only_adds=True)  # all that Permify offers

    def may_split(self) -> bool:
        """Return whether batches may replace the transaction, and warn if so."""
        if not self._grants_nothing():
            return False
        if not self._has_warned:
            self._has_warned = True
            _log.warning(
                f"{self.size} rows that can both deny and allow access cannot share a transaction. They go in batches,"
                f" since tenant {self.node.tenant!r} grants nothing yet that they affect. Until the command has"
                " finished, write no grants there, and pass none to checks as context"
            )
        return True

    def _grants_nothing(self) -> bool:
        """Return whether no stored or expected row can satisfy a permission that the changes both grant and deny."""
        schema = self._schema
        # During a rename, rows may be stored under another name than the one that is read here.
        if schema is None or schema.new_names.names:
            return False
        restrictions = Restrictions(schema)
        at_risk = restrictions.granted_by(added=self._added, removed=self._removed)
        at_risk &= restrictions.denied_by(added=self._added, removed=self._removed)
        filled = self._added | self._removed
        if not at_risk.isdisjoint(satisfiable(schema, filled)):
            return False
        for entity in schema.entities.values():
            for name in (*entity.relations, *entity.attributes):
                member = entity.name, name
                rows = read_member(self.node, member, is_attribute=name in entity.attributes, page_size=1)
                if member not in filled and next(rows, None) is not None:
                    filled.add(member)
                    if not at_risk.isdisjoint(satisfiable(schema, filled)):
                        return False
        return True


def _encoded(tenant: str, items: Sequence[Writable]) -> Message:
    changes = [item for item in items if isinstance(item, PatternChange)]
    added: list[DataItem] = [item for item in items if not isinstance(item, PatternChange)]
    return change_part(tenant, joined(changes), added=added)
