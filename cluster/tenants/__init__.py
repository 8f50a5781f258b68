"""Holds a node's copy of the database: the head of each tenant, and the rows of those that fit into memory.

Start at heads/head_tracker.py.

    heads/          reads the newest snapshot, and finds each tenant's changes
    index/          holds the rows of tenants in memory, and reads them at a snapshot
    follower.py     keeps tenants current without calls, for outages of the writer, and renews leased heads
    preload.py      loads tenants before their first call
    commit_wait.py  delays acknowledgements until the read lease has run out
"""
