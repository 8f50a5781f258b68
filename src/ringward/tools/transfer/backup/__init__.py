"""Writes export files, and restores them into a node.

An export holds one tenant: its registration, schema versions, bundles and rows. Ids and times are kept where the node
has the Backup service. A file's checksum is verified before any of its rows is imported.

    state.py             ``TenantState``, everything that a tenant holds, and how it is read from a node
    export_file.py       the file format
    folder.py            the files of one ``export --all-tenants``
    restoring.py         restores all but the rows, which ``../importing.py`` writes
    catalog.py           the calls that read and restore tenants and schema versions
    rename_history.py    derives renames from the versions, and refuses a restore that they would break
    schema_versions.py   finds a schema version under which a row can be written

Start at state.py, then read export_file.py.
"""
