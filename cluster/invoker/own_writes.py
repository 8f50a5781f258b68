"""Makes every answer of a node show the writes that this node has acknowledged, even a stale answer.

A write rules out the tenant's earlier heads. If the writer were lost right after it, no head would be left to answer
at. So where stale answers are given, the write is *read back* into memory before it is acknowledged.

In a ring, peers read it back too. With an outage bound, all members are asked, or a revocation would be forgotten:

    1. Node a revokes Ann's access, and acknowledges that.
    2. The writer crashes before node b's next head read.
    3. Node b allows Ann until the outage or the bound ends.

Only a member itself knows whether it has the tenant in memory, so placement cannot shorten the list. A member that is
avoided, or does not answer in time, is skipped. Its answers then stay within its bound, as those of a sidecar do.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from ringward.cluster.invoker.results import peer_answer
from ringward.cluster.invoker.routing.router import Router
from ringward.cluster.invoker.state.offers import Offer
from ringward.cluster.invoker.state.state import PeerTerms, State
from ringward.cluster.task_group import all_results
from ringward.cluster.tenants import TenantHead, Tenants
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.errors import AuthzError, ErrorCode, OutcomeUnknown


class OwnWrites:
    """Wraps the writes of a node.

    Args:
        bound: The node's own settings. Calls may accept more staleness, for their tenants.
    """

    def __init__(self, tenants: Tenants, router: Router | None, bound: StalenessBound) -> None:
        self._tenants = tenants
        self._router = router
        self._bound = bound

    @asynccontextmanager
    async def writing(self, name: str) -> AsyncIterator[None]:
        """Wrap a write to a tenant.

        Raises OutcomeUnknown if it must be read back, and that fails.
        """
        yield
        committed_at = self._tenants.now()
        tenant = self._tenants.head(name)
        if self._bound != EXACT or (tenant is not None and tenant.serves_stale):
            try:
                tenant = await self._tenants.read_back(name)
                if self._router is not None:
                    await self._read_back_on_peers(tenant, self._router)
            except AuthzError as error:
                message = f"the write was committed, but reading it back failed, so checks may not show it yet: {error}"
                raise OutcomeUnknown(message, ErrorCode.DATASTORE) from error
        # Only now rule out the older heads. If the read above has failed, stale answers still need them.
        self._tenants.record_write(name, committed_at)

    def _peers_to_ask(self, name: str, router: Router) -> Sequence[str]:
        """Return the peers that must read a write back."""
        if self._bound.outage_s:
            return router.other_members()
        # The peers may answer up to the usual bound late. But this node's own answers must show the write, and in an
        # outage it gets those from the holders.
        return router.other_holders(name) if self._bound.usual_s else ()

    async def _read_back_on_peers(self, tenant: TenantHead, router: Router) -> None:
        state = State(tenant.database, tenant.reading.head.snapshot, tenant.schema_version)
        offer = Offer(PeerTerms(tenant.database, state.snapshot, state.schema_version), state)
        peers = router.peers
        asked = [each for each in self._peers_to_ask(tenant.name, router) if not peers.is_avoided(each)]
        answers = await all_results(peer_answer(peers.read_back(each, tenant.name, offer)) for each in asked)
        if not all(answers):
            # A fault of a peer must not fail the write. But if the cause is the writer, this read fails too.
            await self._tenants.read_heads()
