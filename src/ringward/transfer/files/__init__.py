"""Reads rows from CSV and JSON files.

Files are streamed. A column that no template uses is not dropped silently: depending on how likely it is to limit
access, it rejects its row, stops the import, or gives a warning.

    shared    reading.py has the options, the warnings and the base class of readers
    formats   table_file.py reads CSV and TSV; json_file.py reads JSON, which json_values.py splits into values,
              and in which json_bodies.py recognizes the bodies of API calls
    mapping   row_mapping.py turns cells into items, with the templates of columns.py
    limits    time_columns.py parses times, condition_cells.py conditions;
              unmapped_columns.py recognizes other columns that may limit access

Start at row_mapping.py.
"""
