"""Reads the history by the names that rows have now. Its entries keep the names that they were written with."""

from __future__ import annotations

from dataclasses import replace

from ringward.model.attributes import Attribute
from ringward.model.history import RENAME_CALLER, HistoryEntry, HistoryFilter
from ringward.model.renames.lineage import Lineage
from ringward.model.renames.log import RenameLog
from ringward.model.renames.names import NameTranslation
from ringward.model.tuples import RelationTuple
from ringward.storage.base import HistoryStore
from ringward.storage.reads import Page, PageRequest

_Item = RelationTuple | Attribute | str


class RenamedHistory:
    """The history of one tenant, seen through its renames."""

    def __init__(self, store: HistoryStore, tenant: str, renames: RenameLog) -> None:
        self._store = store
        self._tenant = tenant
        self._renames = renames
        self._lineage = Lineage(renames)
        self._kept = {
            step.version: NameTranslation({change.name[1:]: change.twin.name for change in step.dropped})
            for step in renames.steps
        }

    async def read(self, where: HistoryFilter, page: PageRequest) -> Page[HistoryEntry]:
        """Return a page of the entries that match a filter under their own names or their present ones.

        A filter for writes or for deletions leaves out a rename's own entries, which grant and revoke nothing, unless
        it names their call.
        """
        if not self._renames:
            return await self._store.read(self._tenant, where, page)
        types = {rename.entity_type for step in self._renames.steps for rename in step.live}
        linked = {name for each in types for name in self._renames.all_names_of(each, where.relation)}
        wider = replace(where, other_relations=frozenset(linked - {where.relation}))
        if len(self._renames.all_names_of(where.subject_type, where.subject_relation)) > 1:
            wider = replace(wider, subject_relation="")
        found = await self._store.read(self._tenant, wider, page)
        return Page([entry for entry in found.items if self._matches(entry, where)], found.next_token)

    def present_item(self, entry: HistoryEntry) -> _Item:
        """Return the item of an entry under the names that it has now."""
        item = entry.item
        if isinstance(item, str):
            return item
        # The entry of a dropped name is of the era in which that name no longer leads anywhere.
        if entry.author.caller == RENAME_CALLER and (kept := self._kept.get(entry.author.request_id)):
            item = kept.relation_tuple(item) if isinstance(item, RelationTuple) else kept.attribute(item)
        key = item if isinstance(item, RelationTuple) else item.key
        keys = self._lineage.keys(key, entry.time)
        if key in keys or not keys:
            return item
        present = keys[0]
        if isinstance(present, RelationTuple):
            return present
        assert isinstance(item, Attribute)
        return item._replace(name=present.name)

    def _matches(self, entry: HistoryEntry, where: HistoryFilter) -> bool:
        hides_renames = where.is_deletion is not None and not (where.caller or where.request_id)
        if hides_renames and entry.author.caller == RENAME_CALLER:
            return False
        return _has_names(entry.item, where) or _has_names(self.present_item(entry), where)


def _has_names(item: _Item, where: HistoryFilter) -> bool:
    if isinstance(item, RelationTuple):
        return where.relation in ("", item.relation) and where.subject_relation in ("", item.subject_relation)
    return isinstance(item, str) or where.relation in ("", item.name)
