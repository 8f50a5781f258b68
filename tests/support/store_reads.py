"""Reads the feed, the history and the row versions of a store in forms that are easy to compare."""

from __future__ import annotations

from collections.abc import Sequence

from ringward.model.history import HistoryFilter
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.storage.base import Change, ChangeKind, Commit, Storage
from ringward.storage.reads import PageRequest
from ringward.storage.versions import StoreUpdate, TenantUpdate, Versions

DOC = EntityRef("doc", "1")


async def commits_of(store: Storage, since: Snapshot, *, tenant: str = "t1", most: int = 1000) -> list[Commit]:
    """All commits after a snapshot, read in parts of ``most``."""
    found: list[Commit] = []
    while part := await store.feed.commits_since(tenant, since, most):
        assert len(part) <= most
        found += part
        since = part[-1].snapshot
    return found


def texts(changes: Sequence[Change]) -> list[str]:
    """``+`` for what came and ``-`` for what went."""
    return [f"{'+' if change.operation is ChangeKind.CREATE else '-'}{change.item}" for change in changes]


async def changes_since(store: Storage, since: Snapshot, tenant: str = "t1") -> list[list[str]]:
    return [texts(commit.changes) for commit in await commits_of(store, since, tenant=tenant)]


async def entries(store, tenant="t", size=100, **where):
    found, token = [], ""
    while True:
        page = await store.history.read(tenant, HistoryFilter(**where), PageRequest(size, token))
        assert len(page.items) <= size
        found += page.items
        if not (token := page.next_token):
            return found


async def changes(store, tenant="t", size=100, **where):
    return [f"{'-' if one.is_deletion else '+'}{one.item}" for one in await entries(store, tenant, size, **where)]


def viewers(count: int, doc: str = "1") -> list[RelationTuple]:
    return [RelationTuple("doc", doc, "viewer", "user", f"{number:06}", "") for number in range(count)]


def xid(written: Snapshot) -> int:
    return written.xmax - 1


async def scanned(store: Storage, snapshot: Snapshot, tenant: str = "t1") -> Versions:
    pages = [page.versions() async for page in store.scan_versions(tenant, snapshot)]
    return Versions([row for page in pages for row in page.tuples], [row for page in pages for row in page.attributes])


async def update_since(store: Storage, since: Snapshot | None) -> TenantUpdate:
    return (await store.read_head(None, {"t1": since})).tenants["t1"]


def changed_tuples(update: StoreUpdate, tenant: str = "t1") -> list[str]:
    """Return the changed tuples of a tenant as sorted text."""
    changes = update.tenants[tenant].changes
    assert changes is not None
    return sorted(str(RelationTuple(*row[:6])) for row in changes.tuples)
