"""Holds the migration steps, which run in the order of their numbers.

A step that has been released is never changed.

    0001, 0002   the tables of the data; the writer's identity and the offset of transaction ids
    0003         the decision log
    0004, 0008   the history and its triggers; several authors in one transaction
    0005, 0006   the schedule of timed relationships, and the fence that keeps earlier releases away from it
    0007         epochs, which reveal lost transactions
    0009, 0010   the triggers that record a TRUNCATE, and those for a reset that users insert
    0011         the transaction of each schema version, by which head reads find new ones
    0012         the read lease, and the triggers that refuse the writes of earlier releases while it is on
    0013         the entity types that a large transaction has changed
    0014         the steps of renames, and the triggers that refuse the writes of earlier releases during one
    0015         the function for writes, and entries of the history in live rows; removes those triggers and the fence
    0016         the view of the history's entries, with the privileges and the row-level security of its reader

Start at 0001_tables.py.
"""
