"""The triggers that mark changed entities in the application's database.

A trigger reads only its own table and only inserts marks, so it adds no lock between the application's transactions.

    installation.py   installs, renews and audits the triggers, also around migrations
    postgres.py       generates and inspects them on PostgreSQL
    sqlite.py         the same on SQLite
    unique_keys.py    finds the rows that SQLite's REPLACE deletes without firing a trigger

Start at installation.py.
"""
