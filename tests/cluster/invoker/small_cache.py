"""A cache that tests fill and read by hand."""

from ringward.cluster.invoker.cache import AnswerCache
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import State
from ringward.cluster.tenants.heads.tenant_head import TenantHead
from ringward.engine.decisions import ALLOWED, Decision
from ringward.engine.plan import Plan
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import SubjectRef
from ringward.schema.compiler import compile_schema
from ringward.storage.versions import Versions
from tests.support.pipeline import SCHEMA

PLAN = Plan(compile_schema(SCHEMA))
SNAPSHOT = Snapshot.at_commit(1)


class Cache(AnswerCache):
    """A cache with one tenant, whose decisions are about ann and depend on doc:1."""

    def __init__(self, max_bytes=100_000, max_entries=10_000):
        super().__init__(max_bytes=max_bytes, max_entries=max_entries)
        self.tenant = TenantHead("t1", None, None, SNAPSHOT, 0)

    def change(self, *documents):
        """One step for each document."""
        for document in documents:
            self.tenant.log.advance(Versions([("doc", document, "viewer", "user", "ann", "", 1, 0)]))

    def put(self, key="key", step=0, entities=("doc:1",), table="answers"):
        self.keep(getattr(self, table), key, self._at(step), Decision(ALLOWED, 5, entities, 1, None))

    def has(self, key="key", step=0, depth=5, table="answers"):
        return self.find(getattr(self, table), key, self._at(step), SubjectRef("user", "ann"), depth) is not None

    def steps(self):
        return [step for step in range(self.tenant.log.step + 1) if self.has(step=step)]

    def _at(self, step):
        at = ResolvedRequest(State(None, SNAPSHOT, "v1"), PLAN)
        at.tenant, at.step = self.tenant, step
        return at
