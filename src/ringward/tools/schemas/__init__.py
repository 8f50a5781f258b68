"""Works on the files of a schema, before a node sees its text.

    composition.py   joins the files of a schema
    formatter.py     lays out a schema's text, and keeps its comments
    codegen/         generates types for the clients

Start at composition.py.
"""
