"""Chooses the schema versions that a change of data is validated against, and validates the rows that it writes.

What a change means depends on the latest version, even if it pins an older one: a ban must count there, and a delete
must know its grants. So every change commits only while the version that it took for the latest still is.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

import structlog

from ringward.api.headers import allowances
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import latest_version
from ringward.cluster.tenants import TenantHead
from ringward.engine.plan import Plan
from ringward.model.attributes import Attribute
from ringward.model.caller import Allowance
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.model.periods import ALWAYS
from ringward.model.renames.log import RenameLog
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.model.turns import in_slices
from ringward.schema.admission import admit_attribute, admit_tuple, ensure_effective, ensure_effective_in_latest
from ringward.schema.compiled import CompiledSchema
from ringward.schema.dependencies import MemberKind
from ringward.schema.renames import with_other_names
from ringward.schema.restrictions import member_of
from ringward.schema.unsafe_changes import SchemaPair
from ringward.schema.warnings import is_undeclared_wildcard, plain_id_warning
from ringward.storage.base import AtomicChange, RequiredSchema

log = structlog.get_logger(__name__)


_ITEMS_PER_SLICE = 100


class WriteSchemas(NamedTuple):
    """The versions of one attempt to change a tenant's data.

    Attributes:
        pinned: The version that the caller has named; the latest if it has named none.
        names: The schema of ``pinned``, which also accepts the other name of each live rename.
        required: What the transaction must verify. Its version is that of ``latest``.
    """

    tenant: str
    latest: Plan
    pinned: Plan
    names: CompiledSchema
    renames: RenameLog
    required: RequiredSchema

    async def admit(self, change: AtomicChange) -> None:
        """Raise for the first tuple, or else attribute, that is not admitted, or is ineffective without consent."""
        may_be_ineffective = Allowance.INEFFECTIVE_ROWS in allowances()
        admitted: set[tuple[str, str, str, str]] = set()
        async for rows in in_slices(change.tuples_written, _ITEMS_PER_SLICE):
            for row in rows:
                entity_type, entity_id, relation, subject_type, subject_id, subject_relation = row
                # Ids matter only if one is *, and where entity and subject may be the same. Other rows are alike.
                if subject_id not in (WILDCARD, entity_id) and entity_id != WILDCARD:
                    names = (entity_type, relation, subject_type, subject_relation)
                    if names in admitted:
                        continue
                    admitted.add(names)
                admit_tuple(self.names, row)
                if not (may_be_ineffective or (WILDCARD in row and _is_ended_by(change, row))):
                    self._ensure_effective(row)
                if row.looks_like_wildcard and is_undeclared_wildcard(self.names, row):
                    _warn_of_plain_id(self.tenant, row._replace(entity_id="…"))
        written = [each for changes in change.writes for each in changes.attributes_written]
        async for attributes in in_slices(written, _ITEMS_PER_SLICE):
            for attribute in attributes:
                admit_attribute(self.names, attribute)
                if not may_be_ineffective:
                    self._ensure_effective(attribute)

    def _ensure_effective(self, row: RelationTuple | Attribute) -> None:
        pinned = self.pinned.restrictions
        ensure_effective(self.names, pinned, row)
        if self.pinned is not self.latest:
            latest = self.latest
            ensure_effective_in_latest(row, pinned=pinned, latest=latest.schema, restrictions=latest.restrictions)
            if pinned.may_be_ban(row):
                self._ensure_not_replaced(member_of(row))

    def _ensure_not_replaced(self, member: MemberKind) -> None:
        """Raise NotFound for a ban in whose place the latest version excludes another member."""
        own, now = ((member[0], each.new_names.name(*member)) for each in (self.names, self.latest.schema))
        if self.pinned.restrictions.denied_by(added=[own]) <= self.latest.restrictions.denied_by(added=[now]):
            return
        if stand_ins := SchemaPair(self.names, self.latest.schema).stand_ins(member):
            raise NotFound(
                f"a row of {'.'.join(member)} would not count as a ban, since the latest schema version excludes"
                f" {'.'.join(min(stand_ins))} in its place; write it under that name and version",
                ErrorCode.RELATION_DEFINITION_NOT_FOUND,
            )


async def under_schemas[T](
    invoker: Invoker, tenant: str, commit: Callable[[WriteSchemas], Awaitable[T]], *, version: str = ""
) -> T:
    """Call ``commit`` to validate and apply a change, and again if a new schema version has overtaken it.

    The first attempt reads no head: it assumes that the schema is unchanged, and the transaction verifies that. Its
    rejection may come from an outdated schema, so it does not count. Raises NotFound if the tenant has no schema.

    Args:
        version: The version that the caller has pinned, if any.
    """
    known = invoker.tenants.head(tenant)
    if known and known.schema_version:
        # Nothing was written after these errors, so another attempt is safe.
        with suppress(InvalidRequest, NotFound):
            return await commit(await schemas_at(invoker, known, version=version))
    (head,) = await invoker.tenants.read_heads(tenant)
    while True:
        schemas = await schemas_at(invoker, head, version=version)
        try:
            return await commit(schemas)
        except NotFound as error:
            if error.code is not ErrorCode.SCHEMA_NOT_FOUND:
                raise
            (head,) = await invoker.tenants.read_heads(tenant)
            if head.schema_version == schemas.required.version:
                raise


async def schemas_at(invoker: Invoker, head: TenantHead, *, version: str = "") -> WriteSchemas:
    """Return the versions at a tenant's head, or raise NotFound if it lacks the pinned one or has none."""
    tenant = head.name
    # The head may advance while a plan is read, so take both values from it now.
    newest = head.schema_version
    renames = head.renames
    pinned = await invoker.resolver.plan(tenant, version or latest_version(tenant, head))
    if not version:
        return WriteSchemas(tenant, pinned, pinned, pinned.schema, renames, RequiredSchema(newest))
    latest = await invoker.resolver.plan(tenant, newest or latest_version(tenant, head))
    is_copy = Allowance.INEFFECTIVE_ROWS in allowances()
    required = RequiredSchema(newest, names=pinned.schema, era=pinned.era, is_copy=is_copy)
    names = with_other_names(pinned.schema, renames, has_ended_too=is_copy)
    return WriteSchemas(tenant, latest, pinned, names, renames, required)


@lru_cache(1024)
def _warn_of_plain_id(tenant: str, row: RelationTuple) -> None:
    """Log once for each relation: the contract's responses have no field for warnings."""
    log.warning("the schema does not declare a written wildcard", tenant=tenant, reason=plain_id_warning(row))


def _is_ended_by(change: AtomicChange, row: RelationTuple) -> bool:
    """Return whether a change writes a row with an end that has passed, which deletes it."""
    return any(changes.periods.get(row, ALWAYS).has_ended(time.time()) for changes in change.writes)
