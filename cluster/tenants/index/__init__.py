"""Holds the relationships and attributes of tenants in memory, as a copy of the store at a known snapshot.

The index never changes an answer: what it cannot show at a request's snapshot is read from the store. It stays within
one memory budget, and holds the entity types of a tenant that fit (docs/adr/0018, 0031, 0032, 0033). Start at
indexes.py.

A *part* is the index of some entity types of a tenant. A *gap* is a change with too many rows for a head read, so its
rows are fetched later. A *lane* is a queue of background jobs, and *chores* is the lane for those that can wait.

    reading    reader.py reads for one request, and listings.py corrects its lists for an older snapshot or a time;
               entity_cache.py caches entities of types that are not loaded
    tenants    indexes.py has all tenants, loaded_tenant.py one of them, and part.py some of its types;
               type_table.py has the state of each type
    rows       tenant_index.py, versioned_records.py and former_holders.py as Python objects; packed/ as arrays
    loading    loader.py decides what to load, part_builder.py scans it, and building.py packs it on a thread;
               old_versions.py chooses the expired rows to load
    changes    gaps.py fetches large ones, unread.py keeps them in order, and journal.py queues them for a part;
               read_ahead.py fetches the next starts and ends
    resources  budget.py and estimates.py account for memory; lanes.py runs the background jobs, and pacing.py
               lets them give way to checks
"""
