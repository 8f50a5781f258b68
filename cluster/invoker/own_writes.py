"""Makes every answer of a node show the writes that this node has acknowledged, even a stale answer.

A write rules out the tenant's earlier heads. If the writer were lost right after it, no head would be left to answer
at. So where stale answers are given, the write is *read back* into memory before it is acknowledged. In a ring, a
node that does not hold the tenant has the holders read it back too, since it would need their answers.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from ringward.cluster.invoker.index.indexes import Indexes
from ringward.cluster.invoker.results import REQUEST_ERRORS, peer_answer
from ringward.cluster.invoker.routing.router import Router
from ringward.cluster.invoker.state.head_tracker import HeadTracker
from ringward.cluster.invoker.state.offers import Offer
from ringward.cluster.invoker.state.state import PeerTerms, State
from ringward.cluster.invoker.state.tenant_head import TenantHead
from ringward.cluster.task_group import all_results
from ringward.engine.schema_catalog import SchemaCatalog
from ringward.model.errors import AuthzError, ErrorCode, OutcomeUnknown

_READ_BACK_S = 2.0  # between tests that the writer is still up, while a write waits for a gap


class OwnWrites:
    """Wraps the writes of a node.

    Args:
        reads_all_back: Whether the node itself accepts staleness, and not only the calls of some tenants.
    """

    def __init__(self, heads: HeadTracker, catalog: SchemaCatalog, indexes: Indexes, *, reads_all_back: bool) -> None:
        self._reads_all_back = reads_all_back
        self._catalog = catalog
        self._heads = heads
        self._indexes = indexes

    @asynccontextmanager
    async def writing(self, name: str, router: Router | None) -> AsyncIterator[None]:
        """Wrap a write to a tenant.

        Raises OutcomeUnknown if it must be read back, and that fails.
        """
        yield
        committed_at = self._heads.now()
        tenant = self._heads.known(name)
        if self._reads_all_back or (tenant is not None and tenant.serves_stale):
            try:
                tenant = await self.read_back(name)
                if router is not None and self._reads_all_back:
                    await self._read_back_on_holders(tenant, router)
            except AuthzError as error:
                message = f"the write was committed, but reading it back failed, so checks may not show it yet: {error}"
                raise OutcomeUnknown(message, ErrorCode.DATASTORE) from error
        # Only now rule out the older heads. If the read above has failed, stale answers still need them.
        self._heads.record_write(name, committed_at)

    async def read_back(self, name: str) -> TenantHead:
        """Read the head after a write, and wait until memory has its schema, its times and all gaps up to it.

        Raises the errors of the store.
        """
        (tenant,) = await self._heads.read([name])
        for unread in self._indexes.gaps_of(tenant):
            while not await unread.wait_until_read(_READ_BACK_S):
                # The gap reader retries for as long as an outage lasts. This read raises in one, which ends the wait.
                await self._heads.read([name])
        # The tenant may have been deleted since, which is no failure of this write.
        with suppress(*REQUEST_ERRORS):
            await self._indexes.read_ahead(name)
            if tenant.schema_version:
                await self._catalog.plan(name, tenant.schema_version, tenant.log)
        return tenant

    async def _read_back_on_holders(self, tenant: TenantHead, router: Router) -> None:
        state = State(tenant.database, tenant.reading.head.snapshot, tenant.schema_version)
        offer = Offer(PeerTerms(tenant.database, state.snapshot, state.schema_version), state)
        peers = router.peers
        holders = [each for each in router.other_holders(tenant.name) if not peers.is_avoided(each)]
        answers = await all_results(peer_answer(peers.read_back(each, tenant.name, offer)) for each in holders)
        if not all(answers):
            # A fault of a peer must not fail the write. But if the cause is the writer, this read fails too.
            await self._heads.read([])
