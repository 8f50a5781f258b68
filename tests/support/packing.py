"""Makes tenants of any size packed, and merges them after a few changes."""

import asyncio

from ringward.cluster.tenants.index import building, loaded_tenant, part
from ringward.cluster.tenants.index.packed import packed_keys, packer_columns


def force_packing(patch, *, rows=0, merged_bytes=1_500, on_thread=False):
    """Without a thread, the course of a history does not depend on time."""
    patch.setattr(loaded_tenant, "MIN_PACKED_ROWS", rows)
    patch.setattr(part, "MIN_MERGED_BYTES", merged_bytes)
    patch.setattr(part, "ROOMY_MERGED_BYTES", merged_bytes)
    patch.setattr(packed_keys, "KEYS_PER_BLOCK", 3)
    patch.setattr(packer_columns, "KEYS_PER_BLOCK", 3)
    patch.setattr(packer_columns, "_BLOCK_BYTES", 128)
    if not on_thread:
        patch.setattr(building, "on_thread", lambda work: asyncio.ensure_future(_after_some_turns(work)))


async def _after_some_turns(work):
    for _ in range(8):
        await asyncio.sleep(0)
    return work()


def force_gaps(patch, *, rows):
    """Have a head read of either store bring at most so many changed rows, and checks not wait for the others."""
    for module in ("sqlite.versions", "postgres.read.head_query"):
        patch.setattr(f"ringward.storage.{module}.MAX_CHANGED_ROWS", rows)
    patch.setattr("ringward.cluster.invoker.evaluator.GAP_WAIT_S", 0)
