"""A CheckMemory for tests of the engine: a real tenant index, and a dictionary of sub-checks."""

from ringward.cluster.tenants.index.packed.packed_index import PackedIndex
from ringward.cluster.tenants.index.packed.packer import Packer
from ringward.cluster.tenants.index.tenant_index import TenantIndex
from ringward.storage.versions import VersionPage, Versions


class DictMemory:
    """is_packed: the attributes and every other tuple are packed, and the rest are changes.

    missing: the entity types that it answers "unknown" for.
    """

    def __init__(self, tuples=(), attributes=(), *, is_packed=False, missing=()):
        self.missing = missing
        self.kept = {}
        self._index = TenantIndex(0)
        rows = Versions([(*row, 1, 0) for row in dict.fromkeys(tuples)], [(*row, 1, 0) for row in attributes])
        if is_packed:
            packer = Packer()
            for page in VersionPage.split(Versions(rows.tuples[::2], rows.attributes), 1000):
                packer.add_pages([page])
            self._index, rows = PackedIndex(packer.finish()), Versions(rows.tuples[1::2])
        self._index.apply(rows)

    def records(self):
        return lambda entity: None if entity.partition(":")[0] in self.missing else self._index.record(entity)

    def holders(self):
        return lambda kind, *others: None if kind in self.missing else self._index.holders(kind, *others)

    def find(self, subject, entity, name):
        return self.kept.get((subject, entity, name))

    def keep(self, subject, entity, name, decision):
        self.kept[subject, entity, name] = decision
