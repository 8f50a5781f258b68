"""Validates and completes a change of data before ``api/rpc/data.py`` applies it.

    write_schemas.py       the schema versions of a change, and the rows that they admit
    unmatched_deletes.py   finds the deletes that can match nothing
    grant_deletes.py       adds the rows of conditional relationships to a delete
    dry_run.py             takes the place of the store for a change that is only previewed

Start at write_schemas.py.
"""
