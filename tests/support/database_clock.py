"""A database clock that stands still until a test sets it, for the embedded store and for PostgreSQL."""

import tempfile
from contextlib import contextmanager, nullcontext
from pathlib import Path

from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.sqlite import SqliteStorage

START = 2_000_000_000  # in 2033

# The function hides PostgreSQL's own. It reads a file, so setting the clock commits nothing, as in life.
_REPLACE_CLOCK = """
CREATE FUNCTION public.clock_timestamp() RETURNS timestamptz LANGUAGE sql
AS $$ SELECT to_timestamp(pg_read_file('{file}')::float8) $$;
ALTER TABLE ringward.transactions ALTER created_at SET DEFAULT public.clock_timestamp();
ALTER DATABASE {name} SET search_path = public, pg_catalog
"""


class DatabaseClock:
    """Call it for the time. uri: of a PostgreSQL database that follows it, if there is one."""

    def __init__(self, file=None, uri=""):
        self.uri = uri
        self._file = file
        self.set(0)

    def __call__(self):
        return START + self.elapsed_s

    def set(self, elapsed_s):
        """Show so many seconds after START."""
        self.elapsed_s = elapsed_s
        if self._file:
            written = self._file.with_suffix(".new")
            written.write_text(str(self()))
            written.chmod(0o644)
            written.rename(self._file)

    async def open_store(self):
        """A store that follows this clock."""
        if self.uri:
            return await PostgresStorage.open(PostgresSettings(self.uri))
        return await SqliteStorage.open(None, clock=self)


def clock_of(engine, databases):
    """A context manager with the clock of a new store. engine: ``sqlite`` or ``postgres``."""
    return postgres_clock(databases) if engine == "postgres" else nullcontext(DatabaseClock())


@contextmanager
def postgres_clock(databases):
    """A clock with a new database."""
    name = databases.new()
    with tempfile.TemporaryDirectory(prefix="ringward-clock-", dir="/tmp") as folder:
        file = Path(folder, "time")
        file.parent.chmod(0o755)  # the server runs as another user
        clock = DatabaseClock(file, databases.server.uri(name))
        databases.server.execute(_REPLACE_CLOCK.format(file=file, name=name), name)
        try:
            yield clock
        finally:
            databases.remove(name)
