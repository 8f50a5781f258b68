"""Decides whether the rows that a manager hides count, for collections that are declared without ``all_rows``.

A row *counts* if it produces a relationship. Such a collection is an *ambiguous* source, and the decision
is its *meaning*. Hidden rows counted in 0.2.0 and did not in 0.3.0, and each database keeps its meaning:

- With the triggers that 0.3.0 made for the declaration, they don't count.
- With an outbox but no triggers, either release may have run. They count if Ringward has their relationships.
- Otherwise the schema decides: they count in a ban, and don't in a grant.

Triggers and deliveries destroy this evidence, so the meaning is stored first, as an expired lease whose
``holder`` is the meaning. The table of leases exists before any migration runs, every deliverer may write
it, and earlier releases ignore such rows.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import Any

from django.db import connections

from ..declarations import InvalidDeclaration, Source
from ..outbox.delivery import BatchResult, Delivery
from ..outbox.selections import Selection
from ..outbox.tables import WRITE_LOCK
from ..outbox.triggers.installation import triggers_of
from ..polarity import negations
from ..rows import StoredRows
from .database import DjangoDatabase, DjangoTransaction, has_table, plain_watches
from .declared import declarations

log = logging.getLogger("ringward_client")

# The meanings.
_ALL = "all"  # hidden rows count
_SHOWN = "shown"  # they don't count
_AS_DELIVERED = "as delivered"  # they count if Ringward has their relationships
_UNKNOWN = "unknown"  # the schema decides
# Begins the ``entity`` of a stored meaning. A lease with the prefix alone says that sources without one are new.
_PREFIX = "all_rows/"
_INSERT = "INSERT INTO ringward_leases (holder, entity, ends_at) VALUES (?, ?, 0) ON CONFLICT DO NOTHING"
_UPDATE = "UPDATE ringward_leases SET holder = ? WHERE entity = ?"
_SQLITE_TRIGGERS = "SELECT sql FROM sqlite_master WHERE type = 'trigger' AND name GLOB 'ringward_*'"
_POSTGRES_TRIGGERS = """
SELECT prosrc FROM pg_proc JOIN pg_class c ON relnamespace = pronamespace
WHERE c.oid = to_regclass('ringward_outbox') AND proname ~ '^ringward_[0-9a-f]{12}$'
"""

# By whether hidden rows count.
_WARNINGS = {
    True: "counts the rows that its manager hides, so hiding a row does not revoke its grant; keep that with"
    " all_rows=True, and add where=… to leave out soft-deleted rows",
    False: "leaves out the rows that its manager hides, so hiding a row lifts its ban; keep that with all_rows=False,"
    " or set all_rows=True and run reconcile --repair",
}

_settled: set[object] = set()  # the databases and sources for which ``settle`` has nothing left to do


class DjangoDelivery(Delivery):
    """A delivery that stores the meaning of hidden rows before it changes the relationships that reveal it."""

    database: DjangoDatabase

    def __init__(self, using: str, stored: StoredRows) -> None:
        super().__init__(DjangoDatabase(using, partial(counts_hidden, lambda: stored)), stored)
        self._place = using, connections[using].settings_dict["NAME"]

    def verify(self) -> None:
        """Verify the declarations as ``Delivery`` does, and then the meanings."""
        super().verify()
        self.verify_meanings()

    def verify_meanings(self) -> None:
        """Log a warning for each ambiguous source of this database.

        Raises:
            InvalidDeclaration: A source needs ``all_rows``.
        """
        for source in ambiguous_sources():
            if self.database.stores(declarations()[source.manager.type]):
                log.warning("%s", self.warning(source))

    def warning(self, source: Source) -> str:
        """Return the warning that says what an ambiguous source means in this database.

        Raises:
            InvalidDeclaration: The source needs ``all_rows``.
        """
        try:
            with self.database.transaction(is_snapshot=True) as transaction:
                counts = counts_hidden(lambda: self.stored, transaction, source)
        except InvalidDeclaration:
            raise
        except Exception as error:  # an application may start before its database, and tests may forbid queries
            return f"{source.manager.label} should have all_rows=True or False; its meaning is not verified: {error}"
        return f"{source.manager.label} {_WARNINGS[counts]}"

    def deliver_batch(self, entities: Collection[str], **options: Any) -> BatchResult:
        """See Delivery."""
        self.settle({each.partition(":")[0] for each in entities})
        return super().deliver_batch(entities, **options)

    def settle(self, kinds: Collection[str]) -> None:
        """Replace the meaning ``_AS_DELIVERED`` of some types by the one that Ringward's relationships reveal.

        If several processes do so, the first one wins.
        """
        for source in ambiguous_sources():
            if source.manager.type not in kinds:
                continue
            key = (*self._place, source.manager.key)
            if key in _settled:
                continue
            with self.database.transaction(is_snapshot=True) as transaction:
                if _meaning(transaction, source) != _AS_DELIVERED:
                    _settled.add(key)
                    continue
                row = [_delivered_meaning(transaction, source, self.stored), _PREFIX + source.manager.key]
            with self.database.transaction() as transaction:
                transaction.execute(_INSERT, row)
                transaction.execute(f"{_UPDATE} AND holder = ?", [*row, _AS_DELIVERED])


def ambiguous_sources() -> Iterator[Source]:
    """Yield the sources that lack ``all_rows`` although their manager hides rows."""
    return (each for each in _sources() if each.manager.all_rows is None)


def store_meanings(using: str) -> None:
    """Store the meanings that follow from the database and the declarations, without calling a node.

    Call this before any trigger changes.
    """
    if not has_table("ringward_leases", using):
        return
    with DjangoDatabase(using).transaction(as_application=True) as transaction:
        if transaction.is_sqlite:
            transaction.execute(WRITE_LOCK)
        elif not transaction.execute("SELECT 1 WHERE has_table_privilege('ringward_leases', 'INSERT')"):
            return  # a role may run migrations of its own without access to the outbox
        for source in _sources():
            option = source.manager.all_rows
            if option is None:
                meaning = _meaning(transaction, source)
                if meaning != _UNKNOWN:
                    transaction.execute(_INSERT, [meaning, _PREFIX + source.manager.key])
            else:
                meaning = _ALL if option else _SHOWN
            if meaning in (_ALL, _SHOWN):
                transaction.execute(_UPDATE, [meaning, _PREFIX + source.manager.key])
        transaction.execute(_INSERT, [_UNKNOWN, _PREFIX])


def counts_hidden(stored: Callable[[], StoredRows], transaction: DjangoTransaction, source: Source) -> bool:
    """Return whether the hidden rows of an ambiguous source count.

    Raises InvalidDeclaration if the source needs ``all_rows``, and CallFailed.
    """
    manager = source.manager
    meaning = _meaning(transaction, source)
    if meaning == _AS_DELIVERED:
        meaning = _delivered_meaning(transaction, source, stored())
    # Without a known meaning, choose the one that grants less: hidden rows count in a ban, and not in a grant.
    # The set has both values if the schema uses the relation as both.
    counts = {meaning == _ALL} if meaning in (_ALL, _SHOWN) else negations(stored().schema(), manager.type, source.name)
    if manager.refusal and counts != {True}:
        raise InvalidDeclaration(f"{manager.label}: {manager.refusal}")
    if len(counts) != 1:
        raise InvalidDeclaration(
            f"{manager.label} is neither only a grant nor only a ban in the schema, and its manager hides rows;"
            " count them with Related(…, all_rows=True), or leave them out with all_rows=False"
        )
    return counts.pop()


def _sources() -> Iterator[Source]:
    return (source for each in declarations().values() for source in each.sources if source.manager)


def _meaning(transaction: DjangoTransaction, source: Source) -> str:
    """Return the meaning that the database's triggers and leases indicate.

    Triggers of 0.3.0 override a stored meaning, since they show a rollback to that release.
    """
    if not has_table("ringward_leases", transaction.using):
        return _UNKNOWN
    keys = [_PREFIX + source.manager.key, _PREFIX]
    stored = dict(transaction.execute("SELECT entity, holder FROM ringward_leases WHERE entity IN (?, ?)", keys))
    # The declaration is newer than the last time that meanings were stored.
    if [*stored] == [_PREFIX]:
        return _UNKNOWN
    triggers = transaction.execute(_SQLITE_TRIGGERS if transaction.is_sqlite else _POSTGRES_TRIGGERS)
    watches = [each for each in plain_watches(is_sqlite=transaction.is_sqlite) if source in each.sources]
    # Only triggers of 0.3.0 contain the versions of ``plain_watches``.
    if all(any(each.version in body for (body,) in triggers) for each in watches):
        return _SHOWN
    # Tables and an outbox without any trigger mean that an earlier release may have delivered these rows.
    is_older = not triggers and all(map(triggers_of(transaction).exists, watches))
    return str(stored.get(keys[0], _AS_DELIVERED if is_older else _UNKNOWN))


def _delivered_meaning(transaction: DjangoTransaction, source: Source, stored: StoredRows) -> str:
    """Return ``_ALL`` if Ringward has the relationships of the hidden rows, and otherwise ``_UNKNOWN``.

    Under a manager whose filter cannot be applied, any row may be hidden.
    """
    declaration = declarations()[source.manager.type]
    whole = Selection(declaration._replace(sources=[source._replace(manager=None)]))
    shown = [
        each._replace(manager=None, conditions=[*each.conditions, *each.manager.conditions]) if each.manager else each
        for each in declaration.sources
        if each.name == source.name and not source.manager.refusal
    ]
    hidden = {*whole.wanted(transaction)}.difference(Selection(declaration._replace(sources=shown)).wanted(transaction))
    # Entities with undelivered changes are no evidence: Ringward may not have their rows yet.
    waiting = {entity for (entity,) in transaction.execute("SELECT DISTINCT entity FROM ringward_outbox")}
    delivered = {row for row in hidden if f"{row[0]}:{row[1]}" not in waiting}
    # 0.3.0 refused such a manager, so any stored relationship is from 0.2.0, in which hidden rows counted.
    if source.manager.refusal:
        selections = [whole] if delivered else map(Selection, declarations().values())
        return _ALL if any(any(each.stored(stored)) for each in selections) else _UNKNOWN
    return _ALL if delivered and not delivered.difference(whole.stored(stored)) else _UNKNOWN
