"""Changes the *mixed* rows, which can both deny and allow, so that no check gains by seeing only some of the changes.

No order is safe among such rows, so they change in one transaction. If the node cannot take that, the command stops.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import grpc
from google.protobuf.message import Message

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1.changes_pb2 import ApplyResponse
from ringward.schema.compiled import CompiledSchema
from ringward.sdk.change_parts import APPLY_PARTS, change_parts, extra_time_s
from ringward.tools.client.change_request import PatternChange, change_part, joined
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem, Stored, pattern_of
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.transfer.bans.base_transaction import commit_with_base_calls
from ringward.tools.transfer.bans.write_order import PhaseChanges
from ringward.tools.transfer.source import RowRules, Writable
from ringward.tools.transfer.writing import REFUSALS, copying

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

    Count them in ``size``. If it then ``needs_transaction``, ``commit`` the changes. The methods raise CallFailed.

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

    def needs_transaction(self) -> bool:
        """Return whether to ``commit`` the expected changes, instead of making them in batches."""
        return self.size > 1 and not self.allows_split

    def has_effect(self, item: Writable) -> bool:
        """Return whether the latest schema version uses an item. Any other is no part of the transaction."""
        return not self._rules.fault_of(item)

    def key_of(self, item: Attribute) -> EntityAttribute:
        """Return the key of an attribute, which is the same under both names of a rename."""
        return (self._schema.new_names.attribute(item) if self._schema else item).key

    def commit(self, items: Sequence[Writable]) -> str:
        """Write at least one item as an import does, but in one transaction, and return its snap token."""
        try:
            if len(items) > MAX_ROWS:
                raise CallFailed(TOO_MANY_ROWS, grpc.StatusCode.OUT_OF_RANGE)
            last = {self.key_of(item) if isinstance(item, Attribute) else id(item): item for item in items}
            return self._send([*last.values()])
        except CallFailed as error:
            if error.code not in (*REFUSALS, grpc.StatusCode.UNIMPLEMENTED):
                raise
            raise CallFailed(split_refusal(str(error)), grpc.StatusCode.FAILED_PRECONDITION) from error

    def expect_copy(self, changes: PhaseChanges) -> Sequence[PatternChange]:
        """Count the changes of a copy, whose writes replace stored rows, and return the items for ``commit``."""
        deleted = [*filter(self._deletion_has_effect, changes.deleted)]
        written = [*filter(self.has_effect, changes.written)]
        self.size += len(deleted) + len(written)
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
        if not self.needs_transaction():
            return changes
        self.commit(items)
        return self.without_effect(changes)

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
            # The other calls merge new times with the stored ones, which a change must replace.
            replacing = (row for item in items if isinstance(item, PatternChange) for row in item.write)
            sets_times = any(isinstance(row, Relationship) and row.period != ALWAYS for row in replacing)
            if error.code is not grpc.StatusCode.UNIMPLEMENTED or sets_times:
                raise
        change = joined([item if isinstance(item, PatternChange) else PatternChange(write=[item]) for item in items])
        return commit_with_base_calls(self.node, change, is_validated=self._schema is not None)


def _encoded(tenant: str, items: Sequence[Writable]) -> Message:
    changes = [item for item in items if isinstance(item, PatternChange)]
    added: list[DataItem] = [item for item in items if not isinstance(item, PatternChange)]
    return change_part(tenant, joined(changes), added=added)
