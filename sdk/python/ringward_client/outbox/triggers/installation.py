"""Installs, renews and verifies the triggers, and keeps them out of the way of migrations."""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Collection, Sequence
from typing import NamedTuple

from ...declarations import InvalidDeclaration
from ..tables import Database, Mark, Transaction, add_marks
from ..watches import ALL, comparison_marks
from .postgres import PostgresTriggers
from .sqlite import SqliteTriggers

log = logging.getLogger("ringward_client")

_MIGRATION_S = 3600.0  # after which a migration that has not ended counts as failed
_changes_table = re.compile(r"\s*(?:--.*\n\s*)*(?:ALTER|DROP)\s+TABLE\b", re.IGNORECASE).match
_renames_table = re.compile(r"\bRENAME\s+TO\b", re.IGNORECASE).search
_drops = re.compile(r"\bDROP\s", re.IGNORECASE).search


def install(database: Database, transaction: Transaction) -> None:
    """Make the triggers match the declarations, as far as the tables exist and the role may."""
    # After a first installation, loading the existing rows is left to the user. A renewal has the worker compare them.
    _renew(database, transaction, compares=bool(triggers_of(transaction).installed))


def uninstall(transaction: Transaction) -> None:
    """Remove all triggers of the outbox."""
    triggers = triggers_of(transaction)
    _run(transaction, [each for name in triggers.installed for each in triggers.removal(name)])


class Audit(NamedTuple):
    """The result of comparing the triggers with the declarations.

    Attributes:
        types: The types whose triggers are missing, disabled or outdated.
        problem: The message about those types.
        is_error: Whether a table lacks triggers that it could have, although the database has others.
        gap: A warning about triggers that miss only one kind of statement.
    """

    types: Collection[str]
    problem: str
    is_error: bool
    gap: str = ""

    @property
    def text(self) -> str:
        """The problem and the gap."""
        return "; ".join(filter(None, (self.problem, self.gap)))

    def logged(self) -> Audit:
        """Log the text, if there is one, and return the audit."""
        if self.text:
            log.warning("%s", self.text)
        return self


def audit(database: Database, transaction: Transaction) -> Audit:
    """Compare the triggers of the existing tables with the declarations."""
    triggers = triggers_of(transaction)
    found = [each for each in database.watches if triggers.exists(each) and not triggers.records(each)]
    problems = []
    # ``columns`` is empty for what cannot have triggers, such as a view. Installing would not help those.
    if tables := {each.key.table for each in found if triggers.columns(each)}:
        problems.append(
            f"the outbox triggers on {', '.join(sorted(tables))} are missing or outdated, so changes may be missed;"
            f" as the owner of the tables, {database.install_step}"
        )
    if views := {each.key.table for each in found} - tables:
        problems.append(f"{', '.join(sorted(views))} cannot have triggers, so only the ORM's usual writes are recorded")
    if not triggers.has_outbox:
        problems.insert(0, "the database lacks the table ringward_outbox")
    missed = ", ".join(sorted({each for watch in database.watches for each in triggers.missed_statements(watch)}))
    gap = missed and f"the outbox triggers would miss {missed}; as the owner of the tables, {database.install_step}"
    return Audit({each.type for each in found}, "; ".join(problems), bool(tables and triggers.installed), gap)


def verify_triggers(database: Database, *, raises: bool = False) -> None:
    """Audit the triggers, and log the findings or that the audit failed.

    Args:
        raises: Raise InvalidDeclaration instead if the audit finds an error.
    """
    try:
        with database.transaction(is_snapshot=True) as transaction:
            found = audit(database, transaction)
    except Exception as error:  # an application may start before its database, and tests may forbid queries
        found = Audit((), f"the outbox triggers are not verified: {error}", is_error=False)
    if raises and found.is_error:
        raise InvalidDeclaration(found.problem)
    found.logged()


class MigrationRun:
    """Keeps the triggers working during a run of an application's migrations.

    Call ``before`` and ``after`` around each statement. SQLite refuses to drop a column that a trigger names, and drops
    the triggers of a table that is rebuilt. So they are removed and renewed around such statements, in the migration's
    transaction.
    """

    def __init__(self, database: Database, transaction: Transaction) -> None:
        self._database = database
        self._transaction = transaction
        triggers = triggers_of(transaction)
        is_new = not any(triggers.exists(each) for each in database.watches if each.sources)
        # If existing tables get their first outbox, the initial load of their rows is left to the user.
        self._compares = is_new or triggers.has_outbox
        if not triggers.installed:
            install(database, transaction)

    def before(self, statement: str) -> None:
        """Remove the triggers that would fail the statement, or the writes after it."""
        if not (_changes_table(statement) and _drops(statement)):
            return
        if _mentions(statement, "ringward_outbox"):
            uninstall(self._transaction)
        elif self._transaction.is_sqlite:
            triggers = triggers_of(self._transaction)
            names = [name for name, table in triggers.installed.items() if _mentions(statement, table)]
            _run(self._transaction, [each for name in names for each in triggers.removal(name)])

    def after(self, statement: str) -> None:
        """Renew the triggers of a table that the statement may have rebuilt."""
        if _changes_table(statement) and (self._transaction.is_sqlite or _renames_table(statement)):
            tables = {each.key.table for each in self._database.watches}
            if any(_mentions(statement, table) for table in tables):
                # Postpone the comparison, since the migrations are not finished. ``finish`` makes it due.
                _renew(self._database, self._transaction, compares=self._compares, due_at=time.time() + _MIGRATION_S)

    def finish(self) -> None:
        """Renew all triggers, and make the postponed comparisons due."""
        _renew(self._database, self._transaction, compares=self._compares)
        if triggers_of(self._transaction).may_change():
            statement = "UPDATE ringward_outbox SET due_at = 0 WHERE entity LIKE ? AND error = ''"
            self._transaction.execute(statement, [f"%/{ALL}:%"])


def _renew(database: Database, transaction: Transaction, *, compares: bool, due_at: float = 0.0) -> None:
    """Create, replace and remove triggers until they match the declarations.

    Args:
        compares: Have the worker compare the types whose triggers change, since those may have missed something.
        due_at: When that comparison is due.
    """
    if not _plan(database, transaction)[0]:
        return
    triggers_of(transaction).lock()
    # Plan again under the lock: another process may have been first.
    statements, kinds = _plan(database, transaction)
    _run(transaction, statements)
    triggers = triggers_of(transaction)
    for watch in database.watches:
        if compares and watch.is_own and watch.type in kinds and triggers.may_have_rows(watch):
            earlier, entity = comparison_marks(watch.type, database.watches)
            transaction.execute("DELETE FROM ringward_outbox WHERE substr(entity, 1, ?) = ?", [len(earlier), earlier])
            add_marks(transaction, [Mark(entity, time.time(), due_at=due_at)])


def _plan(database: Database, transaction: Transaction) -> tuple[list[str], Collection[str]]:
    """Return the statements to run, and the types that they concern.

    Triggers on the tables of other applications are left alone.
    """
    triggers = triggers_of(transaction)
    if not triggers.may_change():
        return [], ()
    renewals = []
    kinds = set()
    wanted = set()
    for watch in database.watches:
        columns = triggers.columns(watch)
        if watch.key.name in columns:
            wanted.add(watch.name)
            statements = triggers.renewal(watch.restricted(columns))
            renewals += statements
            if statements and watch.sources:
                kinds.add(watch.type)
    # The table is empty for a function whose table was dropped.
    ours = {"", *database.table_names}
    stale = [name for name, table in triggers.installed.items() if name not in wanted and table in ours]
    return [*(each for name in stale for each in triggers.removal(name)), *renewals], kinds


def triggers_of(transaction: Transaction) -> PostgresTriggers | SqliteTriggers:
    """Return the triggers as they are now."""
    return SqliteTriggers(transaction) if transaction.is_sqlite else PostgresTriggers(transaction)


def _run(transaction: Transaction, statements: Sequence[str]) -> None:
    for statement in statements:
        transaction.execute(statement)


def _mentions(statement: str, table: str) -> bool:
    return re.search(rf"(?<!\w){re.escape(table)}(?!\w)", statement, re.IGNORECASE) is not None
