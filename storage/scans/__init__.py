"""Reads many rows in steps of a limited size. Each store runs the steps that these modules choose.

    paging.py       a page in the order of writing
    key_scans.py    a page or a count in the order of an index
    id_scans.py     all rows of many entities or subjects
    timed_scan.py   the relationships that were given times

Start at id_scans.py, the simplest.
"""
