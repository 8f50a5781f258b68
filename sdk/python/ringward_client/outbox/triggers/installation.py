"""Installs, renews and verifies the triggers, and keeps them out of the way of migrations."""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from ...declarations import InvalidDeclaration
from ..privileges import close_outbox
from ..tables import Database, Mark, Transaction, add_marks
from ..watches import ALL, Watch, comparison_marks
from .postgres import PostgresTriggers
from .sqlite import SqliteTriggers

log = logging.getLogger("ringward_client")

RECONCILE_INSTEAD = "remove the declaration, and copy its rows with the command ringward reconcile"
DELETE_YOURSELF = "when you delete such a row, delete its relationships too"

_MIGRATION_S = 3600.0  # after which a migration that has not ended counts as failed
_changes_table = re.compile(r"\s*(?:--.*\n\s*)*(?:ALTER|DROP)\s+TABLE\b", re.IGNORECASE).match
_renames_table = re.compile(r"\bRENAME\s+TO\b", re.IGNORECASE).search
_drops = re.compile(r"\bDROP\s", re.IGNORECASE).search


def install(database: Database, transaction: Transaction, *, is_first: bool = False) -> None:
    """Make the triggers match the declarations, as far as the tables exist and the role may.

    The worker then compares the types whose triggers have changed.

    Args:
        is_first: Whether the outbox has just been created. Loading the existing rows is then left to the user.
    """
    triggers = triggers_of(transaction)
    compares = not is_first or bool(triggers.installed)
    _renew(database, transaction, compares=compares, unwatched=_unwatched_types(database, triggers))


def uninstall(transaction: Transaction) -> None:
    """Remove all triggers of the outbox."""
    triggers = triggers_of(transaction)
    _run(transaction, [each for name in triggers.installed for each in triggers.removal(name)])


class Audit(NamedTuple):
    """The result of comparing the triggers with the declarations.

    Attributes:
        unrecorded: The reason and the remedy for each type whose triggers are missing, disabled or outdated.
        gaps: Warnings about single kinds of statements that no trigger sees.
    """

    unrecorded: Mapping[str, str]
    gaps: Sequence[str]
    has_outbox: bool

    @property
    def text(self) -> str:
        """All findings; empty if there are none."""
        absent = () if self.has_outbox else ("the database lacks the table ringward_outbox",)
        return "\n".join([*absent, *self.unrecorded.values(), *self.gaps])

    def log(self) -> None:
        """Log the findings, if there are any."""
        if self.text:
            log.log(logging.ERROR if self.unrecorded else logging.WARNING, "%s", self.text)


def audit(database: Database, transaction: Transaction) -> Audit:
    """Compare the triggers of the existing tables with the declarations."""
    triggers = triggers_of(transaction)
    remedy = f"as the owner of the tables, {database.install_step}"
    lacking = [each for each in database.watches if triggers.exists(each) and not triggers.records(each)]
    unrecorded = {}
    gaps = []
    for kind in dict.fromkeys(each.type for each in lacking):
        watches = [each for each in lacking if each.type == kind]
        # ``columns`` is empty for what cannot have triggers, such as a view. Installing would not help those.
        views = _table_names([each for each in watches if not triggers.columns(each)])
        reason = f"the changes of {kind} are not recorded: {views} is a view, or not a table of this database"
        if not views:
            tables = _table_names(watches)
            unrecorded[kind] = f"the outbox triggers of {kind} on {tables} are missing or outdated; {remedy}"
        elif database.declarations[kind].sources:
            unrecorded[kind] = f"{reason}; {RECONCILE_INSTEAD}"
        else:  # the type is only a subject, so it has no declaration to remove
            gaps.append(f"{reason}; {DELETE_YOURSELF}")
    if missed := sorted({each for watch in database.watches for each in triggers.missed_statements(watch)}):
        gaps.append(f"the outbox triggers would miss {', '.join(missed)}; {remedy}")
    return Audit(unrecorded, gaps, triggers.has_outbox)


def verify_triggers(database: Database, *, raises: bool = False) -> None:
    """Audit the triggers, and log the findings or that the audit failed.

    Args:
        raises: Raise InvalidDeclaration instead if a type lacks triggers.
    """
    try:
        with database.transaction(is_snapshot=True) as transaction:
            found = audit(database, transaction)
    except Exception as error:  # an application may start before its database, and tests may forbid queries
        log.warning("the outbox triggers are not verified: %s", error)
        return
    if raises and found.unrecorded:
        raise InvalidDeclaration(found.text)
    found.log()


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
        self._unwatched = _unwatched_types(database, triggers)
        if not triggers.installed:
            self._renew_midway()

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
                self._renew_midway()

    def finish(self) -> None:
        """Renew all triggers, close the outbox, and make the postponed comparisons due."""
        _renew(self._database, self._transaction, compares=self._compares, unwatched=self._unwatched)
        close_outbox(self._transaction)
        if triggers_of(self._transaction).may_change():
            statement = "UPDATE ringward_outbox SET due_at = 0 WHERE entity LIKE ? AND error = ''"
            self._transaction.execute(statement, [f"%/{ALL}:%"])

    def _renew_midway(self) -> None:
        """Renew the triggers, but postpone the comparisons until ``finish``, since the rows may still change."""
        due_at = time.time() + _MIGRATION_S
        _renew(self._database, self._transaction, compares=self._compares, unwatched=self._unwatched, due_at=due_at)


def _renew(
    database: Database, transaction: Transaction, *, compares: bool, unwatched: Collection[str], due_at: float = 0.0
) -> None:
    """Create, replace and remove triggers until they match the declarations.

    Args:
        compares: Have the worker compare the types whose triggers change, since those may have missed something.
        unwatched: The types to compare even if their table is empty, since its rows may have been deleted unseen.
        due_at: When that comparison is due.
    """
    if not _plan(database, transaction)[0]:
        return
    triggers_of(transaction).lock()
    # Plan again under the lock: another process may have been first.
    statements, kinds = _plan(database, transaction)
    _run(transaction, statements)
    triggers = triggers_of(transaction)
    for watch in (each for each in database.watches if compares and each.is_own and each.type in kinds):
        if watch.type in unwatched or triggers.may_have_rows(watch):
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
            if isinstance(triggers, PostgresTriggers):
                renewals += triggers.stamping(watch)
            if statements and watch.sources:
                kinds.add(watch.type)
    # The table is empty for a function whose table was dropped.
    ours = {"", *database.table_names}
    stale = [name for name, table in triggers.installed.items() if name not in wanted and table in ours]
    return [*(each for name in stale for each in triggers.removal(name)), *renewals], kinds


def triggers_of(transaction: Transaction) -> PostgresTriggers | SqliteTriggers:
    """Return the triggers as they are now."""
    return SqliteTriggers(transaction) if transaction.is_sqlite else PostgresTriggers(transaction)


def _unwatched_types(database: Database, triggers: PostgresTriggers | SqliteTriggers) -> set[str]:
    """Return the types whose own table exists, but has no triggers."""
    own = (each for each in database.watches if each.is_own and triggers.exists(each))
    return {each.type for each in own if not triggers.installed.get(each.name)}


def _table_names(watches: Collection[Watch]) -> str:
    return ", ".join(sorted({each.key.table for each in watches}))


def _run(transaction: Transaction, statements: Sequence[str]) -> None:
    for statement in statements:
        transaction.execute(statement)


def _mentions(statement: str, table: str) -> bool:
    return re.search(rf"(?<!\w){re.escape(table)}(?!\w)", statement, re.IGNORECASE) is not None
