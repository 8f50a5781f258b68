"""Provides SQL for the one row of ``ringward.horizon``, and for the server's timeline.

The columns are named by position, since two of them have other names in a database to which a release up to 0.9.0 has
written a timed relationship (migration 5), and in one that was upgraded from such a release (migration 15).
"""

HORIZON = "ringward.horizon AS horizon (only_row, snapshot, writer_started, id_offset, mark)"
"""SQL: the table, to follow FROM."""

SNAPSHOT_COLUMN = "SELECT attname FROM pg_attribute WHERE attrelid = 'ringward.horizon'::regclass AND attnum = 2"
"""SQL: the present name of the column ``snapshot``, which UPDATE needs."""

TIMELINE = "concat(extract(epoch FROM pg_postmaster_start_time()), ' ', pg_relation_filepath('ringward.horizon'))"
"""SQL: the timeline of the server that runs the statement: its start time, and the file of a table."""
