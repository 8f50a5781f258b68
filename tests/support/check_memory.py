"""A CheckMemory for tests of the engine: a real tenant index, and a dictionary of sub-checks."""

from ringward.cluster.invoker.index.tenant_index import TenantIndex
from ringward.storage.versions import Versions


class DictMemory:
    def __init__(self, tuples=(), attributes=()):
        self.kept = {}
        self._index = TenantIndex(0)
        self._index.apply(Versions([(*row, 1, 0) for row in tuples], [(*row, 1, 0) for row in attributes]))

    def records(self):
        return self._index.record

    def holders(self):
        return self._index.holders

    def find(self, subject, entity, name):
        return self.kept.get((subject, entity, name))

    def keep(self, subject, entity, name, decision):
        self.kept[subject, entity, name] = decision
