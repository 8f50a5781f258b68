"""Reads validation files, runs their assertions, and measures their coverage of a schema.

A validation file has a schema, data, and scenarios with expected answers. Its assertions go through the same API as an
application's calls, either in this process or over gRPC.

    file.py                      the contents of a validation file
    reader.py, schema_files.py   read such a file, and the schema files that it names
    admission.py                 validates its data against its schema
    runner.py, clients.py        load the data, and run the assertions
    coverage.py                  measures how much of the schema is tested
    playground.py                the playground's child process; explaining.py explains one of its checks

Start at file.py, then read runner.py.
"""
