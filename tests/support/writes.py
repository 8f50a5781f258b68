"""Short forms of a store's ``apply``, which return the snapshot."""

from ringward.storage.base import AtomicChange


async def write_to(store, tenant, changesets, **options):
    return (await store.apply(tenant, AtomicChange(writes=changesets), **options)).snapshot


async def delete_from(store, tenant, *filters, **options):
    return (await store.apply(tenant, AtomicChange(deletes=filters), **options)).snapshot
