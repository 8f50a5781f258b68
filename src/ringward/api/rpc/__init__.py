"""Implements the contract's services, independently of transports.

A client's request reaches a handler only after it is validated, and the caller may use its tenant
(``api/services.py``). A handler returns a message or raises an AuthzError. Pages and streamed messages are bounded in
size.

    permission.py, reads.py                        checks, lookups and expansions; reads at one state
    grants.py                                      the grants and bans that reach a permission
    peer_calls.py                                  the calls that other nodes forward
    data.py, relationships.py, bundle.py           writes, reads and deletes of data; bundles
    writes/                                        validates and completes a change of data
    schema.py, tenancy.py, backup.py               schema versions, tenants, and their export and restore
    schema_guard.py                                refuses a version that would lift bans or revive grants
    watch.py, commit_messages.py, feed_options.py  the streams of changes
    inspect.py, stored_orphans.py, playground.py   the cluster's state, drafts of schemas, validation files
    cluster.py                                     drains a node
    lease.py                                       shows, changes and waits out the read lease
    pages.py, author.py                            paging, and the author of a change

Start at permission.py for a check, or at data.py for a write.
"""
