"""Copies a node's changes to a second system, for ``ringward data watch --to``.

    change_copier.py   applies the transactions of the feed
    schema_copier.py   copies schema versions and bundles
    renamed_rows.py    copies the rows of a rename by their state, where their changes can't be replayed
    copy_position.py   keeps the token to resume from

Start at change_copier.py.
"""
