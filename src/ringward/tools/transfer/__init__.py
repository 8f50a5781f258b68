"""Imports, exports, restores and compares the data of tenants.

It reaches a node only through its API. Each row of an import is written, rejected with a reason, or skipped on request
or with a warning, and an interrupted import can resume. A condition or time limit is kept or reported, since dropping
it would widen access.

A *row* is one record of the input, such as a line of CSV, and yields *items*: relationships and attributes. A *fault*
is the reason why an item cannot be stored, and a *place* is a file name or address, perhaps with a line, for messages.

    import       source.py defines rows, batches.py checks and batches them, importing.py and writing.py send them,
                 import_log.py saves progress, journal.py the written batches, and resuming.py goes on from both;
                 state_files.py keeps their files
    speed        plain_rows.py passes ordinary rows through these steps in blocks
    bans/        writes bans before grants, and keeps together the rows that can both deny and allow
    failovers    ledger.py verifies that the database has kept what was written
    files        opening.py detects the format, files/ reads CSV and JSON, foreign/ translates SpiceDB and OpenFGA;
                 file_source.py checks their rows, and unused_options.py warns of options without effect
    databases    permify/ imports from Permify, reconcile/ compares with an application's own tables;
                 slow_queries.py warns if they don't answer
    backup/      export files, and restoring them
    following/   copies a node's changes and schemas to a second system
    validation   store_validation.py and validation_folder.py prepare files for ``ringward validate``
    others       comparing.py compares large sets, orphans.py finds the rows that a new schema drops,
                 and refusals.py suppresses expected errors

Start at source.py, then read importing.py.
"""
