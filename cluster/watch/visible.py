"""Holds commits back from followers until every node's exact answers show them (docs/adr/0036).

A follower may drop its own cache at a commit and check again, on a node whose head is leased. So a reader of the feed
waits out the lease first. It reads the head before it waits, and one wait then serves all commits up to that head,
however many reads they take. A commit that arrives during a wait needs the next one, so the delay is one or two leases.
"""

from __future__ import annotations

from ringward.cluster.tenants import CommitWait
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Commit, Storage


class VisibleCommits:
    """The commits of a tenant for which one reader of the feed need not wait any more."""

    def __init__(self, storage: Storage, commit_wait: CommitWait, tenant: str) -> None:
        self._storage = storage
        self._commit_wait = commit_wait
        self._tenant = tenant
        self._head: Snapshot | None = None
        self._epoch = 0

    def includes(self, commit: Commit) -> bool:
        """Return whether every exact answer shows a commit that has been read."""
        if self._commit_wait.is_off():
            return True
        # After a failover that has lost writes, commits of the new epoch reuse ids that the head sees.
        return self._head is not None and commit.snapshot.epoch == self._epoch and self._head.sees(commit.xid)

    async def advance(self, epoch: int) -> None:
        """Wait until all that is committed by now is visible.

        Args:
            epoch: That of the first commit that was read and is not included. Other epochs need a wait of their own.
        """
        head = await self._storage.head(self._tenant)
        await self._commit_wait.wait()
        self._head = head.snapshot
        self._epoch = epoch
