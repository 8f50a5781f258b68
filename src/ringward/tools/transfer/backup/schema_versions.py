"""Finds the schema version under which a stored row can be written again.

A schema change deletes no rows, and a request that pins an older version still sees them. Each row was admitted by some
version, and Data.Write accepts a version to validate its rows against::

    rules = VersionRules(read_versions(node), node.tenant)
    import_rows(source, rules, BatchWriter(copying(node), rules.version_for), ...)

So a copy also keeps the bans that have no effect, which other writes refuse. It warns once of each kind.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache

from ringward.api.convert_schema import schema_to_proto
from ringward.model.attributes import Attribute
from ringward.model.errors import AuthzError, InvalidSchema, LimitExceeded, NotFound
from ringward.model.renames.names import Rename
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.schema.admission import admit_row, ensure_effective, ensure_effective_in_latest, has_nan
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.renames import with_other_names
from ringward.schema.restrictions import Restrictions, is_default
from ringward.schema.rules.cel_library import HAS_CEL
from ringward.storage.base import SchemaRecord
from ringward.storage.renames.twins import names_in
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.data_text import DataItem, Stored, shape_of, without_times
from ringward.tools.client.schema_text import print_definition
from ringward.tools.transfer.backup.rename_history import renames_in
from ringward.tools.transfer.source import Conditional, Rejected, RowRules, with_placeholder_ids

_log = logging.getLogger(__name__)

_MAX_SHAPES = 10_000

_compile = lru_cache(32)(compile_schema)


@lru_cache(32)
def _restrictions(text: str) -> Restrictions:
    return Restrictions(_compile(text))


class VersionRules(RowRules):
    """Accepts the rows that any of a tenant's schema versions admits; a fault is in terms of the latest.

    A version admits a row under any name that a rename has given it since, and under no name that one has dropped. The
    class is thread-safe.

    Args:
        versions: The versions, oldest first, with the ids that they have at the target. Older ones are compiled only if
            a row needs them.
        tenant: Named in warnings.

    Attributes:
        renames: The log of those versions.
    """

    def __init__(self, versions: Sequence[SchemaRecord], tenant: str) -> None:
        super().__init__(None)
        require_rule_support(versions)
        self._versions = versions
        self.renames = renames_in(versions)
        self._tenant = tenant
        self._admissions: dict[tuple[object, ...], tuple[str, str]] = {}
        self._examined: set[tuple[object, ...]] = set()

    @property
    def latest(self) -> CompiledSchema | None:
        """The latest version; None if there is none or it does not compile."""
        with suppress(AuthzError):
            return _compile(self._versions[-1].text) if self._versions else None
        return None

    def version_for(self, item: DataItem) -> str:
        """Return the id of the newest version that admits the item, or "" if none does."""
        return self._admission(without_times(item))[0]

    def warn_if_ineffective(self, item: Stored) -> None:
        """Warn of the first row of each kind that only a copy may write; ``fault_of`` does so too."""
        is_nan = isinstance(item, Attribute) and has_nan(item)
        kind = (*shape_of(item), item.entity_id == WILDCARD, is_default(item), is_nan)
        if kind in self._examined or len(self._examined) >= _MAX_SHAPES:
            return
        self._examined.add(kind)
        if reason := self._why_ineffective(item):
            _log.warning(f"tenant {self._tenant!r}: rows like {item} are copied, but restrict nobody: {reason}")

    def _why_ineffective(self, item: Stored) -> str:
        version, _ = self._admission(item)
        if not (version and (latest := self.latest)):
            return ""
        pinned = self._with_all_names(next(each.text for each in self._versions if each.version == version))
        restrictions = _restrictions(self._versions[-1].text)
        try:
            ensure_effective(latest, restrictions, item)
            ensure_effective_in_latest(item, pinned=Restrictions(pinned), latest=latest, restrictions=restrictions)
        except AuthzError as error:
            return str(error)
        return ""

    def _fault_of_shape(self, item: RelationTuple) -> str:
        return super()._fault_of_shape(item) or self._fault_in_versions(item)

    def _fault_of_other(self, item: Attribute | PatternChange | Conditional | Rejected) -> str:
        fault = super()._fault_of_other(item)
        return self._fault_in_versions(item) if isinstance(item, Attribute) and not fault else fault

    def _fault_in_versions(self, item: Stored) -> str:
        _, fault = self._admission(item)
        if not fault:
            self.warn_if_ineffective(item)
        return fault

    def _admission(self, item: Stored) -> tuple[str, str]:
        """Return the id of the newest version that admits the item and "", or else "" and the reason why none does.

        The result does not depend on the item's ids or value, apart from a wildcard and the value's kind, so it is
        cached.
        """
        shape = shape_of(item)
        found = self._admissions.get(shape)
        if found is None:
            found = self._search(item)
            if len(self._admissions) < _MAX_SHAPES:
                self._admissions[shape] = found
        return found

    def _search(self, item: Stored) -> tuple[str, str]:
        row = item if isinstance(item, Attribute) else with_placeholder_ids(item)
        try:
            self.renames.ensure_not_dropped(names_in(row))
        except NotFound as error:
            return "", str(error)
        fault = ""
        for record in reversed(self._versions):
            try:
                admit_row(self._with_all_names(record.text), row)
            except AuthzError as error:
                fault = fault or str(error)
            else:
                return record.version, ""
        return "", fault or "the tenant has no schema"

    def _with_all_names(self, text: str) -> CompiledSchema:
        return with_other_names(_compile(text), self.renames, has_ended_too=True)


def require_rule_support(versions: Sequence[SchemaRecord]) -> None:
    """Raise RulesUnavailable if a version has rules that cannot be compiled here: its rows would all be rejected."""
    if not HAS_CEL:
        for record in versions:
            with suppress(InvalidSchema, LimitExceeded):
                _compile(record.text)


def is_same_schema(first: str, second: str) -> bool:
    """Return whether two texts define the same schema, apart from layout, comments and the order of definitions."""
    try:
        return first == second or _normalized(first) == _normalized(second)
    except InvalidSchema, LimitExceeded, NotPrintable:
        return False


def _normalized(text: str) -> tuple[str, Sequence[Rename]]:
    schema = _compile(text)
    return print_definition(schema_to_proto(schema, old_names=False)), schema.renames
