"""Holds the large entity types of a tenant as flat arrays.

The arrays are built on a thread and are then immutable. Later changes are kept beside them until a merge packs both
anew (docs/adr/0031-the-packed-index.md). Only building needs NumPy. Start at packed_index.py.

    packed_index.py               joins the arrays with later changes, and caches decoded records
    packed_rows.py                reads rows from the arrays, by entity and by subject
    packed_keys.py                translates between keys and their numbers
    packer.py, packer_columns.py  build the arrays
"""
