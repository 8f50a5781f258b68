"""Takes data out of a tenant, or puts it back, without lifting a ban unasked.

Each correction is one service with its own RPCs. It can show what it would change before it changes anything.

    undo.py      takes changes back; undo_selection.py finds them, and missing_bans.py the bans that cannot return
    erasure.py   removes a subject from the data, the history and the decision logs
    cascade/     removes entities with all that belongs to them
    bans.py      finds the facts whose deletion would widen access, for all three

Start at undo.py.
"""
