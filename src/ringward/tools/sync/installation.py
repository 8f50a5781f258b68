"""Creates, reads and removes the schema ``ringward_sync`` and the triggers, in the application's database."""
# ruff: noqa: S608 - constants

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import NamedTuple

from ringward.model.errors import InvalidRequest
from ringward.sdk.outbox.tables import Mark, add_marks
from ringward.sdk.outbox.triggers import installation as triggers
from ringward.sdk.outbox.watches import ALL
from ringward.tools.documents.documents import SourceDocument
from ringward.tools.sync.connections import SCHEMA, BlockingConnection, Connections, SyncFailed
from ringward.tools.sync.database import INSTALL_STEP, SyncDatabase, SyncTransaction
from ringward.tools.sync.file import SyncFile, abandoned_by, read_sync_file
from ringward.tools.sync.mapping import SyncMapping, read_mapping

COMPARISON = f"/{ALL}:"
"""The mark that asks for a comparison. A trigger's mark for a whole type does so too."""

IS_COMPARISON = f"entity ~ '^[^:]*/{ALL}:'"
IS_REFUSED = "(due_at > 0 AND error <> '')"
IS_LOADED = "(SELECT compared_at IS NOT NULL FROM ringward_installation)"
OTHER_FILE = "RW001"
"""The SQLSTATE of ``expect``."""

_FORMAT = 1
_LOCK = (
    "SET LOCAL lock_timeout = 0; SELECT pg_advisory_xact_lock(hashtext('ringward sync')); SET LOCAL lock_timeout = '5s'"
)
# The first two tables are those of the outbox. ``ringward_installation`` has one row.
_TABLES = f"""
CREATE TABLE {SCHEMA}.ringward_outbox (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, entity text COLLATE "C" NOT NULL, changed_at float8,
  is_deleted boolean NOT NULL, due_at float8 NOT NULL, error text NOT NULL);
CREATE INDEX ON {SCHEMA}.ringward_outbox (entity);
CREATE INDEX ON {SCHEMA}.ringward_outbox (changed_at);
CREATE INDEX ON {SCHEMA}.ringward_outbox (due_at, changed_at);
CREATE TABLE {SCHEMA}.ringward_leases (
  entity text COLLATE "C" PRIMARY KEY, holder text NOT NULL, ends_at float8 NOT NULL);
CREATE TABLE {SCHEMA}.ringward_tenants (tenant text PRIMARY KEY);
CREATE TABLE {SCHEMA}.ringward_installation (
  format int PRIMARY KEY, owns_schema boolean NOT NULL, place text, file text, stamp text, triggers jsonb,
  search_path text, tenant text, seen_at float8, problems text[] NOT NULL DEFAULT '{{}}',
  compared_at float8, drift text[] NOT NULL DEFAULT '{{}}');
GRANT USAGE ON SCHEMA {SCHEMA} TO PUBLIC;
"""
# NOT EXISTS would become a join, which reads all leases for each mark if the statistics are of empty tables.
_IS_DUE = f"""due_at <= moment AND NOT {IS_COMPARISON} AND substring(entity FROM '^[^:/]*') <> ALL (skipped)
      AND coalesce((SELECT ends_at FROM ringward_leases WHERE entity = mark.entity), 0) <= moment"""
_OF_RECEIPT = "SELECT FROM ringward_outbox WHERE changed_at BETWEEN began - 0.0000005 AND began + 0.0000005"
_PATH = f"SET search_path = pg_catalog, {SCHEMA}, pg_temp"
# Only a plain index scan marks the entries of delivered marks as dead, so that the next poll skips them.
_POLLING = f"{_PATH} SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = auto"
# - ``due`` polls within the database, so that neither the triggers need NOTIFY, which serializes commits, nor the
#   worker LISTEN, which no pooler carries. It returns the newest and the oldest marks in turns, so that a backlog
#   delays no new change. It leaves out those that wait for a catch-up.
# - A receipt has the id of a transaction and its time, which is that of its marks. Marks that replace them keep it.
# - ``wait`` fails if a policy applies to its owner, since a hidden mark would look delivered.
_FUNCTIONS = f"""
CREATE OR REPLACE FUNCTION {SCHEMA}.expect(expected text) RETURNS void LANGUAGE plpgsql {_PATH} AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM ringward_installation WHERE stamp = expected) THEN
    RAISE 'another file has been installed' USING ERRCODE = '{OTHER_FILE}';
  END IF;
END $$;

CREATE OR REPLACE FUNCTION {SCHEMA}.due(most int, skipped text[], seconds float8) RETURNS SETOF text
LANGUAGE plpgsql {_POLLING} AS $$
DECLARE
  deadline float8 := extract(epoch FROM clock_timestamp()) + seconds;
  moment float8;
BEGIN
  LOOP
    moment := extract(epoch FROM clock_timestamp());
    IF (SELECT min(due_at) FROM ringward_outbox WHERE due_at >= 0) <= moment THEN
      RETURN QUERY SELECT entity FROM (
        (SELECT entity, 2 * row_number() OVER (ORDER BY due_at DESC, changed_at DESC ROWS CURRENT ROW) AS place
         FROM ringward_outbox AS mark WHERE due_at BETWEEN 0 AND 0 AND changed_at IS NOT NULL AND {_IS_DUE}
         ORDER BY due_at DESC, changed_at DESC LIMIT most / 2) UNION ALL
        (SELECT entity, 2 * row_number() OVER (ORDER BY due_at, changed_at ROWS CURRENT ROW) + 1
         FROM ringward_outbox AS mark WHERE due_at BETWEEN 0 AND 0 AND {_IS_DUE}
         ORDER BY due_at, changed_at LIMIT most / 2) UNION ALL
        (SELECT entity, 2 * row_number() OVER (ORDER BY due_at ROWS CURRENT ROW) + 1
         FROM ringward_outbox AS mark WHERE due_at > 0 AND {_IS_DUE} ORDER BY due_at LIMIT most / 2)
      ) AS both_ends GROUP BY entity ORDER BY min(place);
      EXIT WHEN FOUND;
    END IF;
    EXIT WHEN moment >= deadline;
    PERFORM pg_sleep(least(0.1, greatest(0.002, 5 * (extract(epoch FROM clock_timestamp()) - moment))));
  END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {SCHEMA}.receipt() RETURNS text LANGUAGE sql {_PATH} AS $$
  SELECT pg_current_xact_id()::text || ':' || round(extract(epoch FROM now()) * 1000000)::bigint
$$;

CREATE OR REPLACE FUNCTION {SCHEMA}.wait(receipt text, seconds float8 DEFAULT 5) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER {_POLLING} SET row_security = off AS $$
DECLARE
  deadline float8 := extract(epoch FROM clock_timestamp()) + coalesce(seconds, 5);
  writer xid8;
  began float8;
  state text;
BEGIN
  IF receipt IS NULL OR receipt !~ '^[0-9]{{1,18}}:[0-9]{{1,18}}$' THEN
    RAISE 'expected the result of {SCHEMA}.receipt(), got %', quote_nullable(receipt) USING ERRCODE = '22023';
  END IF;
  writer := split_part(receipt, ':', 1)::xid8;
  began := split_part(receipt, ':', 2)::bigint / 1000000::float8;
  IF writer = pg_current_xact_id_if_assigned() THEN
    RAISE 'commit before you call {SCHEMA}.wait' USING ERRCODE = '25001';
  ELSIF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
    RAISE '{SCHEMA}.wait needs the isolation level READ COMMITTED' USING ERRCODE = '25001';
  ELSIF EXISTS (
    SELECT FROM ringward_installation, jsonb_each_text(triggers) AS wanted WHERE NOT EXISTS (
      SELECT FROM pg_trigger WHERE tgrelid = to_regclass(value) AND tgname = key::name AND tgenabled IN ('O', 'A'))
  ) THEN
    RAISE 'changes are not recorded, since triggers are missing; {INSTALL_STEP}' USING ERRCODE = '55000';
  END IF;
  LOOP
    SELECT CASE
      WHEN NOT pg_visible_in_snapshot(writer, pg_current_snapshot()) THEN 'pending'
      WHEN EXISTS ({_OF_RECEIPT} AND NOT {IS_REFUSED}) THEN 'pending'
      WHEN EXISTS ({_OF_RECEIPT}) THEN 'refused' ELSE 'visible' END INTO state;
    EXIT WHEN state <> 'pending' OR extract(epoch FROM clock_timestamp()) >= deadline;
    PERFORM pg_sleep(least(0.05, 0.0005 + (extract(epoch FROM clock_timestamp() - statement_timestamp())) / 50));
  END LOOP;
  IF state <> 'pending' AND pg_xact_status(writer) = 'aborted' THEN
    RAISE 'the transaction of this receipt was rolled back' USING ERRCODE = '22023';
  END IF;
  RETURN state;
END $$;

GRANT EXECUTE ON FUNCTION {SCHEMA}.receipt, {SCHEMA}.wait TO PUBLIC;
"""
_REMOVAL = f"""
DROP FUNCTION IF EXISTS {SCHEMA}.expect, {SCHEMA}.due, {SCHEMA}.receipt, {SCHEMA}.wait;
DROP TABLE {SCHEMA}.ringward_outbox, {SCHEMA}.ringward_leases, {SCHEMA}.ringward_tenants,
  {SCHEMA}.ringward_installation;
"""
# The stamp is random, since a worker that has outlived an installation must claim the tenant of the next one first.
_SAVE = f"""
UPDATE ringward_installation SET place = $1, file = $2,
  stamp = CASE WHEN file = $2 THEN stamp ELSE gen_random_uuid()::text END,
  search_path = (SELECT string_agg(quote_ident(name), ', ') FROM unnest(current_schemas(false)) AS name),
  problems = '{{}}', triggers = (
    SELECT jsonb_object_agg(tgname, format('%s.%I', relnamespace::regnamespace, relname))
    FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid JOIN pg_class c ON c.oid = tgrelid
    WHERE pronamespace = '{SCHEMA}'::regnamespace AND NOT EXISTS (  -- partitions come and go
      SELECT FROM pg_inherits JOIN pg_trigger parent ON parent.tgrelid = inhparent
      WHERE inhrelid = c.oid AND parent.tgfoid = p.oid))
"""


class Installation(NamedTuple):
    """What the database records about its installation.

    Attributes:
        document: The installed file.
        tenant: The tenant that workers deliver to; empty if the tables name it, and None before the first worker.
        seen_at: When a worker last looked for problems, and ``problems`` what it found.
        compared_at: When the last complete comparison ended, and ``drift`` some of what it repaired.
    """

    document: SourceDocument
    tenant: str | None
    seen_at: float | None
    problems: Sequence[str]
    compared_at: float | None
    drift: Sequence[str]


def install(connections: Connections, file: SyncFile, *, abandons: bool) -> SyncMapping:
    """Install a file in one transaction, and ask for a comparison.

    Raises InvalidRequest and SyncFailed.

    Args:
        abandons: Whether the file may lack what the installed one covers.
    """
    connection = connections.current
    with connection.transaction(then=_LOCK):
        if _is_installed(connection):
            _ensure_replaceable(read_sync_file(read_installation(connection).document), file, abandons=abandons)
            # A renewal of the triggers would replace the marks for whole types, for which transactions may wait.
            statement = f"UPDATE ringward_outbox SET entity = $1, due_at = 0, error = '' WHERE {IS_COMPARISON}"
            connection.fetch(statement, COMPARISON)
            # The new file may correct what was refused.
            connection.fetch(f"UPDATE ringward_outbox SET due_at = 1 WHERE {IS_REFUSED}")
        else:
            ((is_new,),) = connection.fetch(f"SELECT to_regnamespace('{SCHEMA}') IS NULL")
            connection.run_script(f"CREATE SCHEMA {SCHEMA};" * is_new + _TABLES)
            connection.fetch("INSERT INTO ringward_installation VALUES ($1, $2)", _FORMAT, is_new)
        connection.run_script(_FUNCTIONS)
        mapping = read_mapping(connection, file)
        transaction = SyncTransaction(connection)
        watched = {*triggers.triggers_of(transaction).installed.values()}
        database = SyncDatabase(connections, mapping, table_names=watched)
        triggers.install(database, transaction)
        if problem := triggers.audit(database, transaction).text:
            raise SyncFailed(problem)
        connection.fetch(_SAVE, file.document.place, file.document.text)
        if not any(map(triggers.triggers_of(transaction).may_have_rows, mapping.watches)):  # nothing is to be loaded
            connection.fetch("UPDATE ringward_installation SET compared_at = coalesce(compared_at, $1)", time.time())
        # A migration may have changed values without firing a trigger.
        add_marks(transaction, [Mark(COMPARISON, time.time())])
    return mapping


def uninstall(connections: Connections, *, drops_changes: bool) -> bool:
    """Remove what ``install`` has created, and return whether there was anything.

    Raises SyncFailed, also if changes are undelivered and ``drops_changes`` is False.
    """
    connection = connections.current
    with connection.transaction(then=_LOCK):
        if not _is_installed(connection):
            return False
        # Remove the triggers first: that waits for the transactions that may still add marks.
        triggers.uninstall(SyncTransaction(connection))
        ((undelivered, owns_schema),) = connection.fetch(
            f"SELECT (SELECT count(DISTINCT entity) FROM ringward_outbox WHERE changed_at IS NOT NULL AND NOT"
            f" {IS_COMPARISON}), owns_schema FROM ringward_installation"
        )
        if undelivered and not drops_changes:
            raise SyncFailed(
                f"the changes of {undelivered} entities are undelivered, and may be revocations; see"
                " `ringward sync status`, or pass --drop-undelivered"
            )
        connection.run_script(_REMOVAL)
        in_schema = f"SELECT 1 FROM pg_depend WHERE refclassid = 'pg_namespace'::regclass AND refobjid = '{SCHEMA}'"
        if owns_schema and not connection.fetch(f"{in_schema}::regnamespace AND deptype = 'n'"):
            connection.run_script(f"DROP SCHEMA {SCHEMA}")
    return True


def read_installation(connection: BlockingConnection) -> Installation:
    """Return the installation, in the connection's transaction, or raise SyncFailed."""
    if not _is_installed(connection):
        raise SyncFailed(f"sync is not installed in this database; {INSTALL_STEP}")
    ((stored_format, place, text, *rest),) = connection.fetch(
        "SELECT format, place, file, tenant, seen_at, problems, compared_at, drift FROM ringward_installation"
    )
    if stored_format != _FORMAT:
        raise SyncFailed("a newer release of Ringward has installed sync in this database; use that release")
    return Installation(SourceDocument(place, text), *rest)


def open_installed(connections: Connections) -> SyncDatabase:
    """Return the database for the installed file, or raise SyncFailed or InvalidRequest."""
    connection = connections.current
    with connection.transaction(is_snapshot=True):
        file = read_sync_file(read_installation(connection).document)
        # With another role or address, the same names could mean other tables.
        ((stamp, _),) = connection.fetch(
            "SELECT stamp, set_config('search_path', search_path, true) FROM ringward_installation"
        )
        return SyncDatabase(connections, read_mapping(connection, file), stamp)


def claim_tenant(database: SyncDatabase, tenant: str) -> None:
    """Record the tenant that the outbox is delivered to, or raise SyncFailed if another one is recorded.

    A mark is delivered once, so a worker for a second tenant would take revocations away from the first.
    """
    wanted = "" if database.mapping.file.has_tenants else tenant
    with database.transaction() as transaction:
        statement = "UPDATE ringward_installation SET tenant = coalesce(tenant, ?) RETURNING tenant"
        ((claimed,),) = transaction.execute(statement, [wanted])
    if claimed != wanted:
        raise SyncFailed(
            f"this database is synced to the tenant {claimed!r}, not {tenant!r}; to change that, run"
            " `ringward sync uninstall` and install again"
        )


def _ensure_replaceable(installed: SyncFile, file: SyncFile, *, abandons: bool) -> None:
    if (left := abandoned_by(file, installed)) and not abandons:
        raise InvalidRequest(
            f"{file.document.place} no longer covers {', '.join(left)}. What that has produced would stay in Ringward,"
            " and never be revoked. Pass --abandon, and then delete it with `ringward data delete`, unless you have"
            " renamed it"
        )
    if installed.has_tenants != file.has_tenants:
        raise InvalidRequest(
            f"{file.document.place}: the undelivered changes would lose their tenant if 'tenant' is added to or removed"
            " from all tables; run `ringward sync uninstall` first"
        )


def _is_installed(connection: BlockingConnection) -> bool:
    return bool(connection.fetch(f"SELECT 1 WHERE to_regclass('{SCHEMA}.ringward_installation') IS NOT NULL"))
