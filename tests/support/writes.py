"""Short forms of a store's ``apply``, which return the snapshot."""

from ringward.storage.base import AtomicChange
from ringward.storage.postgres.write.locks import locks_on_stripes
from ringward.storage.stripes import exclusive_stripes, stripes_of


async def write_to(store, tenant, changesets, **options):
    return (await store.apply(tenant, AtomicChange(writes=changesets), **options)).snapshot


async def delete_from(store, tenant, *filters, **options):
    return (await store.apply(tenant, AtomicChange(deletes=filters), **options)).snapshot


def locks_on_keys(tenant, changesets):
    """Locks that keep a write of these changesets waiting on PostgreSQL."""
    return locks_on_stripes(tenant, exclusive_stripes(stripes_of(AtomicChange(writes=changesets))))
