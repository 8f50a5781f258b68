"""Copies the rows of renamed relations and attributes by their state, where replaying their changes would be wrong.

A change means the same on both sides only if they are at the same step of a rename, and the feed doesn't say which
step a transaction belongs to. The deletions of a drop look like revocations::

    source    1. drops ``blocked``, which deletes its rows    2. reports the deletions
    target    still has the clause                            3. deletes ``blocked``, and with it ``banned``

So such a change only says which entity to look at. Its renamed rows are read on both sides, in the names that the
target declares, and the difference is applied. Changes are replayed again once both sides have the same names and the
feed has passed the source's last step.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import product

from ringward.model.attributes import Attribute
from ringward.model.errors import InvalidSchema, RulesUnavailable
from ringward.model.periods import Relationship
from ringward.model.renames.names import Rename
from ringward.model.snapshot import decode_snap_token
from ringward.proto.ringward.v1 import backup_pb2 as backup
from ringward.proto.ringward.v1.feed_pb2 import FeedChange
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern
from ringward.tools.client.pages import read_items, read_schema
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.client.schema_text import print_definition
from ringward.tools.transfer.backup.catalog import read_versions, versions_up_to
from ringward.tools.transfer.backup.rename_history import renames_in, renames_of
from ringward.tools.transfer.backup.schema_versions import VersionRules
from ringward.tools.transfer.bans.write_order import Stage, WriteOrder
from ringward.tools.transfer.refusals import if_implemented

ItemChange = tuple[DataItem, FeedChange.Operation]

_Member = tuple[str, str]  # an entity type, and a relation or attribute

_IDS_PER_CALL = 1000


@dataclass(slots=True)
class _CopySide:
    """The schema of the source or the target, as it was last read.

    Attributes:
        snap_token: A state at which ``version`` was the latest; empty for a node without the Backup service.
        renames: All that the tenant has ever had.
        rules: Those of its versions; None without the Backup service, or if its rules cannot be compiled here.
        order: That of its latest version; None without ``rules``.
    """

    node: NodeClient
    snap_token: str = ""
    version: str = ""
    text: str = ""
    renames: Collection[Rename] = field(default_factory=set)
    rules: VersionRules | None = None
    order: WriteOrder | None = None

    def refresh(self) -> bool:
        """Read the head, and return whether the latest version is another one."""
        request = backup.BackupReadTenantRequest(tenant_id=self.node.tenant)
        with if_implemented():
            caller = RetryingCaller(self.node)
            head = caller.call("/ringward.v1.Backup/ReadTenant", request, backup.BackupReadTenantResponse)
            self.snap_token = head.snap_token
            if head.schema_version == self.version:
                return False
            versions = versions_up_to(head.schema_version, read_versions(self.node))
            self.version = head.schema_version
            self.text = versions[-1].text if versions else ""
            self.renames = renames_of(renames_in(versions))
            with suppress(RulesUnavailable):
                self.rules = VersionRules(versions, self.node.tenant)
                self.order = WriteOrder(self.rules.latest)
            return True
        return False

    def schema(self) -> CompiledSchema:
        """Return the latest version."""
        return compile_schema(self.text or read_versions(self.node)[-1].text)


class RenamedRows:
    """Replaces the changes of renamed rows with the differences between source and target.

    Its methods raise CallFailed.

    Args:
        is_target_ringward: Whether the target can have renames of its own.
    """

    def __init__(self, source: NodeClient, target: NodeClient, *, is_target_ringward: bool) -> None:
        self._source = _CopySide(source)
        self._target = _CopySide(target)
        self._is_target_ringward = is_target_ringward
        self._names: _NameMap | None = None
        self._last_step = ""  # a state of the source from after its last step, until the feed has passed it
        self._compared: set[tuple[str, str]] = set()  # the entities that are equal at the source's ``snap_token``

    @property
    def is_target_behind(self) -> bool:
        """Whether a rename matters to the copy, and the target's latest version has another id than the source's."""
        return bool(self._source.renames) and self._source.version != self._target.version

    @property
    def target_rules(self) -> VersionRules | None:
        """The rules of the target's versions, as they were last read."""
        return self._target.rules

    def target_schema(self) -> CompiledSchema | None:
        """Return the target's latest version, which a Permify is asked for; None if it cannot be compiled here."""
        if self._is_target_ringward:
            return self._target.rules.latest if self._target.rules else None
        with suppress(InvalidSchema, NotPrintable, RulesUnavailable):
            return compile_schema(print_definition(read_schema(self._target.node)))
        return None

    @property
    def write_order(self) -> WriteOrder:
        """The order for the target's schema; for the source's if that is unknown."""
        return self._target.order or self._source.order or WriteOrder(None)

    def may_be_ban(self, item: DataItem) -> bool:
        """Return whether an item may be a ban at the source."""
        order = self._source.order or self.write_order
        return any(order.stage_of(form) is not Stage.GRANTS for form in self.all_forms(item))

    def all_forms(self, item: DataItem) -> Iterable[DataItem]:
        """Return an item under all names that it has had on either side."""
        return self._names.all_forms(item) if self._names else [item]

    def refresh(self) -> bool:
        """Read both schemas again; return whether one has changed, and a rename matters to the copy."""
        changed = [self._refresh_source(), self._refresh_target()]
        return any(changed) and self._names is not None

    def prepare(self, snap_token: str, *, may_be_drop: bool) -> None:
        """Look at the source, if the transactions up to a token need that.

        Args:
            may_be_drop: Whether they may end a rename that has not been noticed.
        """
        if may_be_drop or (self._is_comparing and not _covers(self._source.snap_token, snap_token)):
            self._refresh_source()

    def corrected(self, changes: Sequence[ItemChange]) -> Sequence[ItemChange]:
        """Return the changes to apply in place of those of the feed."""
        names = self._names
        if not (names and self._is_comparing):
            return changes
        kept = [change for change in changes if not names.is_renamed(change[0])]
        entities = {(item.key.entity_type, item.key.entity_id) for item, _ in changes if names.is_renamed(item)}
        ids_by_type = defaultdict(list)
        for entity_type, entity_id in sorted(entities - self._compared):
            ids_by_type[entity_type].append(entity_id)
        for entity_type, ids in ids_by_type.items():
            for start in range(0, len(ids), _IDS_PER_CALL):
                kept += self._differences(names, entity_type, ids[start : start + _IDS_PER_CALL])
        # If the target has begun a rename, its copies were taken for strays. So ask only after the rows are read.
        if ids_by_type and self._refresh_target():
            return self.corrected(changes)
        self._compared |= entities
        return kept

    def advance(self, snap_token: str) -> None:
        """Record that the changes up to a token are applied."""
        if self._last_step and _covers(snap_token, self._last_step):
            self._last_step = ""
            self._compared.clear()

    @property
    def _is_comparing(self) -> bool:
        return self._names is not None and bool(self._last_step or not self._names.is_identity)

    def _refresh_source(self) -> bool:
        before = self._source.snap_token
        has_changed = self._source.refresh()
        if self._source.snap_token != before:
            self._compared.clear()
        if has_changed:
            self._last_step = self._source.snap_token if self._source.renames else ""
            self._map_names()
        return has_changed

    def _refresh_target(self) -> bool:
        has_changed = self._is_target_ringward and self._target.refresh()
        if has_changed:
            self._map_names()
        return has_changed

    def _map_names(self) -> None:
        renames = {*self._source.renames, *self._target.renames}
        # With --schemas, the target may have no version yet. A source without the Backup service can't be read at one.
        has_schemas = self._source.version and (self._target.version or not self._is_target_ringward)
        is_needed = renames and has_schemas
        self._names = _NameMap(renames, self._source.schema(), self._target.schema()) if is_needed else None
        self._compared.clear()

    def _differences(self, names: _NameMap, entity_type: str, ids: Sequence[str]) -> Iterator[ItemChange]:
        """Yield the changes that make the target's renamed rows of some entities equal to the source's."""
        at_source = _read(self._source.node, entity_type, ids, snap_token=self._source.snap_token)
        wanted = {form.key: form for item in at_source if names.is_renamed(item) for form in names.at_target(item)}
        at_target = _read(self._target.node, entity_type, ids, snap_token="")
        stored = {item.key: item for item in at_target if names.is_renamed(item) and not names.is_target_twin(item)}
        yield from ((item, FeedChange.OPERATION_DELETE) for key, item in stored.items() if key not in wanted)
        for key, item in wanted.items():
            if stored.get(key) != item:
                is_pending = isinstance(item, Relationship) and (item.period.starts_at or 0) > time.time()
                yield item, FeedChange.OPERATION_SCHEDULE if is_pending else FeedChange.OPERATION_CREATE


class _NameMap:
    """Maps the renamed members of the source's latest schema to those of the target's.

    Attributes:
        is_identity: Whether both have the same of these members, and the same clauses.
    """

    def __init__(self, renames: Collection[Rename], source: CompiledSchema, target: CompiledSchema) -> None:
        related: dict[_Member, set[str]] = {}  # all names that a member has had
        for entity_type, old, new, _ in renames:
            names = related.get((entity_type, old), {old}) | related.get((entity_type, new), {new})
            related |= {(entity_type, name): names for name in names}
        self._related = related
        self._target_twins = target.new_names.names.keys()
        self._at_target: dict[_Member, Collection[str]] = {}
        self.is_identity = source.renames == target.renames
        for (entity_type, name), names in related.items():
            ours, theirs = (_declared(schema, entity_type, names) for schema in (source, target))
            self.is_identity &= ours == theirs
            if (entity_type, name) in source.new_names.names:
                self._at_target[entity_type, name] = ()  # the row is copied under its new name
            else:
                self._at_target[entity_type, name] = theirs if theirs and ours == {name} else (name,)

    def is_renamed(self, item: DataItem) -> bool:
        """Return whether an item has a name that takes part in a rename on either side."""
        return any(member in self._at_target for member in _members(item))

    def is_target_twin(self, item: DataItem) -> bool:
        """Return whether the target stores an item only as the twin of another."""
        return any(member in self._target_twins for member in _members(item))

    def at_target(self, item: DataItem) -> Iterable[DataItem]:
        """Return the forms in which the target needs an item of the source."""
        return _forms(item, self._at_target)

    def all_forms(self, item: DataItem) -> Iterable[DataItem]:
        """Return an item under all names that its members have had."""
        return _forms(item, self._related)


def _forms(item: DataItem, names: Mapping[_Member, Collection[str]]) -> Iterable[DataItem]:
    choices = [names.get(member, member[1:]) for member in _members(item)]
    if isinstance(item, Attribute):
        return [item._replace(name=name) for name in choices[0]]
    keys = (item.key._replace(relation=one, subject_relation=other) for one, other in product(*choices))
    return [Relationship(key, item.period) for key in keys]


def _declared(schema: CompiledSchema, entity_type: str, names: Iterable[str]) -> set[str]:
    entity = schema.entities.get(entity_type)
    return {name for name in names if entity and (name in entity.relations or name in entity.attributes)}


def _members(item: DataItem) -> Sequence[_Member]:
    if isinstance(item, Attribute):
        return [(item.entity_type, item.name)]
    row = item.key
    return [(row.entity_type, row.relation), (row.subject_type, row.subject_relation)]


def _covers(snap_token: str, other: str) -> bool:
    return decode_snap_token(snap_token).covers(decode_snap_token(other))


def _read(node: NodeClient, entity_type: str, ids: Sequence[str], *, snap_token: str) -> Iterator[DataItem]:
    # No filter names a member, since the node refuses a name that was dropped after the snapshot.
    return read_items(node, DataPattern(entity_type), snap_token=snap_token, entity_ids=ids)
