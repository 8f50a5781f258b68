"""Takes the outbox on PostgreSQL away from the roles that only the database's default privileges admit.

A role that can delete a mark can keep a revocation from being delivered. Supabase, for example, gives its anonymous
role all privileges on each new table in ``public``. The triggers run as their owner, so writers need none.

PostgreSQL does not record whether a privilege came from a default or from a GRANT. So the tables are closed once, and
later grants stay. The comment of the outbox's sequence records that: it has the id of the table, and the roles that had
privileges at the last installation. A restore creates a table with another id, and applies the defaults again. The
next installation then closes it to all but those roles.
"""
# ruff: noqa: S608 - names and texts are quoted

from __future__ import annotations

import json
import logging
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from .tables import Transaction, literal, quoted

log = logging.getLogger("ringward_client")

_ROLE = "CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END"
_OUTBOX = """
SELECT marks.oid::text, marks.relnamespace::text, concat(marks.oid::regclass, ', ', leases.oid::regclass), sequence,
       obj_description(to_regclass(sequence), 'pg_class'),
       pg_has_role(marks.relowner, 'USAGE') AND pg_has_role(leases.relowner, 'USAGE')
FROM pg_class marks, pg_class leases, pg_get_serial_sequence(marks.oid::regclass::text, 'id') AS sequence
WHERE marks.oid = to_regclass(?) AND leases.oid = to_regclass(?)
"""
_GRANTED = f"""
SELECT {_ROLE}, privilege_type FROM pg_class, aclexplode(relacl)
WHERE relnamespace = {{}} AND relname IN ('ringward_outbox', 'ringward_leases') AND grantee <> relowner
"""
_DEFAULTS = f"""
SELECT {_ROLE}, privilege_type FROM pg_default_acl, aclexplode(defaclacl)
WHERE defaclnamespace IN (0, {{}}) AND defaclobjtype = 'r'
"""
_IS_TRIGGER_FUNCTION = "pronamespace = {} AND proname ~ '^ringward_[0-9a-f]{{12}}$'"
_TRIGGER_OWNERS = f"""
SELECT DISTINCT proowner::regrole::text FROM pg_proc JOIN pg_class ON relnamespace = pronamespace
WHERE {_IS_TRIGGER_FUNCTION} AND relname = 'ringward_outbox' AND NOT pg_has_role(proowner, relowner, 'USAGE')
"""
# With a trigger on a table of its own, such a role could insert marks. A table's owner needs it to add a partition.
_CALLERS = f"""
SELECT p.oid::regprocedure::text, {_ROLE} FROM pg_proc p, aclexplode(proacl) AS granted
WHERE {_IS_TRIGGER_FUNCTION} AND pg_has_role(proowner, 'USAGE') AND grantee <> proowner
  AND grantee IN (
    SELECT (aclexplode(defaclacl)).grantee FROM pg_default_acl
    WHERE defaclnamespace IN (0, pronamespace) AND defaclobjtype = 'f')
  AND grantee NOT IN (SELECT relowner FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid WHERE tgfoid = p.oid)
"""


class _OutboxTables(NamedTuple):
    """The two tables of an outbox.

    Attributes:
        id: The id of ``ringward_outbox``, and ``schema_id`` that of its schema.
        names: SQL for the list of both tables.
        sequence: SQL for the sequence that numbers the marks, whose comment is ``note``.
    """

    id: str
    schema_id: str
    names: str
    sequence: str
    note: str | None
    is_owned: bool

    def grants(self, roles: str) -> list[str]:
        """Return the statements that let roles deliver."""
        return [
            f"GRANT SELECT, INSERT, UPDATE, DELETE ON {self.names} TO {roles}",
            f"GRANT USAGE ON SEQUENCE {self.sequence} TO {roles}",
        ]


def close_outbox(transaction: Transaction) -> None:
    """Revoke the privileges that the outbox has from defaults, and log from which roles; no mark is touched."""
    if transaction.is_sqlite:
        return
    names = [quoted(transaction.schema, each) for each in ("ringward_outbox", "ringward_leases")]
    if not transaction.execute(_OUTBOX, names):
        return
    # Two sessions that change the same privileges would fail.
    transaction.execute("SELECT pg_advisory_xact_lock(hashtext('ringward triggers'))::text")
    outbox = _OutboxTables._make(transaction.execute(_OUTBOX, names)[0])
    granted = _by_role(transaction.execute(_GRANTED.format(outbox.schema_id)))
    defaults = _by_role(transaction.execute(_DEFAULTS.format(outbox.schema_id)))
    closed_id, admitted = _read_note(outbox.note)
    # A role with a privilege that no default gives it has had a GRANT.
    by_default = {role for role, privileges in granted.items() if role == "PUBLIC" or privileges <= defaults[role]}
    unwanted = set() if closed_id == outbox.id else by_default.difference(admitted)
    if not outbox.is_owned:
        if unwanted:
            log.warning("the outbox is open to %s; install its triggers as the owner of its tables", _list(unwanted))
        return
    if unwanted:
        _revoke(transaction, outbox, unwanted)
    for function, role in transaction.execute(_CALLERS.format(outbox.schema_id)):
        transaction.execute(f"REVOKE ALL ON FUNCTION {function} FROM {role} CASCADE")
    note = json.dumps({"closed": outbox.id, "admitted": sorted(granted.keys() - unwanted)})
    if note != outbox.note:
        transaction.execute(f"COMMENT ON SEQUENCE {outbox.sequence} IS {literal(note)}")


def _revoke(transaction: Transaction, outbox: _OutboxTables, roles: Collection[str]) -> None:
    transaction.execute(f"REVOKE ALL ON {outbox.names}, {outbox.sequence} FROM {_list(roles)} CASCADE")
    # The application's writes would fail if the triggers had their privileges from one of those roles.
    for (owner,) in transaction.execute(_TRIGGER_OWNERS.format(outbox.schema_id)):
        for statement in outbox.grants(owner):
            transaction.execute(statement)
    log.warning(
        "the outbox is now closed to %s, which only default privileges had admitted. If your application or its worker"
        " delivers as such a role, its changes wait in the outbox until you run: %s",
        _list(roles),
        "; ".join(outbox.grants("ROLE_NAME")),
    )


def _read_note(note: str | None) -> tuple[str, Sequence[str]]:
    """Return the id of the table that was closed, and the roles that were admitted; nothing for another comment."""
    try:
        found = json.loads(note or "")
        return found["closed"], found["admitted"]
    except ValueError, TypeError, KeyError:
        return "", ()


def _by_role(rows: Iterable[Sequence[str]]) -> Mapping[str, set[str]]:
    privileges = defaultdict(set)
    for role, privilege in rows:
        privileges[role].add(privilege)
    return privileges


def _list(roles: Collection[str]) -> str:
    return ", ".join(sorted(roles))
