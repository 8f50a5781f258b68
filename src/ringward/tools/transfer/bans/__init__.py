"""Keeps an import, a repair or a copy from allowing, while it runs, what it denies once it is done.

    order        write_order.py puts bans before grants, and bans_first.py reads a source once for each stage
    mixed rows   mixed_change.py keeps together the rows that can both deny and allow; mixed_stage.py, for an import;
                 base_transaction.py, for a Permify
    resuming     skipped_bans.py finds the bans of an earlier run that are gone
    reading      stored_states.py finds the rows that a node already has

Start at write_order.py.
"""
