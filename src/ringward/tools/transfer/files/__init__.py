"""Reads rows from CSV and JSON files.

Files are streamed. A *template* such as ``document:{id}#owner@user:{owner}`` builds an item from the columns of a row.
A column that no template uses and no option names is *unmapped*. It may limit access, as ``deleted_at`` does, so it
stops the import.

    shared    reading.py has the options, the warnings and the base class of readers
    formats   table_file.py reads CSV and TSV; json_file.py reads JSON, with json_values.py (splits a file into
              values), json_bodies.py (recognizes the bodies of API calls) and export_lines.py (pieces of exports);
              command_output.py knows what the commands of SpiceDB and Keto print
    mapping   row_mapping.py turns cells into items, with the templates of columns.py
    limits    time_columns.py parses times, condition_cells.py conditions;
              unmapped_columns.py describes the other columns

Start at row_mapping.py.
"""
