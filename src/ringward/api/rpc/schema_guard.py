"""Stores a schema version unless it would orphan stored bans, or revive orphaned grants.

The store counts the rows in the transaction that stores the version, while the tenant's writes wait. That transaction
also requires that the version which the new one was compared with is still the latest.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence, Set
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import structlog

from ringward.api.headers import allowances, note_warning
from ringward.api.rpc.author import current_author
from ringward.api.rpc.stored_orphans import filter_of
from ringward.cluster.invoker.invoker import Invoker
from ringward.model.caller import ALLOW, Allowance
from ringward.model.errors import FailedPrecondition, InvalidSchema, LimitExceeded
from ringward.model.tuples import WILDCARD
from ringward.schema.compiled import CompiledSchema
from ringward.schema.declarations import Declaration, DeclarationFinder
from ringward.schema.orphans import DataKind, rename_hint
from ringward.schema.renames import ensure_old_names_exist
from ringward.schema.restrictions import is_default
from ringward.schema.unsafe_changes import dropped_exclusion, lifted_bans, revived_grants
from ringward.storage.base import Head, RowGroup, RowGuard, Storage, schema_texts, schema_versions

log = structlog.get_logger(__name__)

_MAX_NAMED = 5  # kinds of rows in one message


class _Rows(NamedTuple):
    """Stored rows of one kind, and what a caller must allow for a version to affect them."""

    needs: Allowance
    kind: DataKind
    size: int = 0


class _RowsFound(Exception):
    """Rolls back the transaction of a version that affects stored rows."""

    def __init__(self, rows: Sequence[_Rows]) -> None:
        self.rows = rows


class GuardedSchemaWriter:
    """Stores the versions that clients write. A restore appends its versions without these tests."""

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._storage = storage
        self._invoker = invoker

    async def write(self, tenant: str, schema: CompiledSchema, *, head: Head) -> str:
        """Store a schema as the successor of a head's version, and return its id.

        A return to the previous schema is never refused. The response and the log report what it lifts or revives.

        Raises:
            Conflict: That version is no longer the latest.
            FailedPrecondition: The schema would widen access in a way that the call has not asked for; or as
                ``ensure_old_names_exist`` and ``SchemaStore.write``.
        """
        allowed = allowances()
        latest = await self._compiled(tenant, head.schema_version)
        if latest is None:
            return await self._store(tenant, schema, head)
        texts = schema_texts(self._storage.schemas, tenant)
        await ensure_old_names_exist(latest, schema, log=head.renames, versions=texts)
        at_risk = await asyncio.to_thread(lambda: [*_at_risk(latest, schema, allowed)])
        try:
            return await self._store(tenant, schema, head, await self._without_unwritten(tenant, at_risk, head))
        except _RowsFound as error:
            found = error.rows
        if schema != await self._previous(tenant, latest):
            raise FailedPrecondition(_refusal(found))
        version = await self._store(tenant, schema, head)
        effects = "; ".join(f"it {_effect(needs, found)}" for needs in dict.fromkeys(each.needs for each in found))
        log.warning("a schema went back to the previous version", tenant=tenant, version=version, effects=effects)
        note_warning(f"this version goes back to the previous one; {effects}")
        return version

    async def ensure_keeps_exclusions(self, tenant: str, schema: CompiledSchema, *, head: Head) -> None:
        """Raise FailedPrecondition if a schema that was derived from an older version lacks a ban of the latest.

        Its author has not removed that ban, and may never have seen it.
        """
        if Allowance.LIFTED_BANS in allowances() or not (latest := await self._compiled(tenant, head.schema_version)):
            return
        if dropped := await asyncio.to_thread(dropped_exclusion, latest, schema):
            permission, member = map("#".join, dropped)
            raise FailedPrecondition(
                f"the schema was not stored: it is based on an older version, so {member} would no longer restrict"
                f" {permission}. Change the latest version, or send the header `{ALLOW}: {Allowance.LIFTED_BANS}`"
            )

    async def _store(self, tenant: str, schema: CompiledSchema, head: Head, at_risk: Sequence[_Rows] = ()) -> str:
        guard = RowGuard([filter_of(each.kind) for each in at_risk], partial(_judge, at_risk)) if at_risk else None
        async with self._invoker.writes.writing(tenant):
            return await self._storage.schemas.write(
                tenant, schema.text, names=schema, replacing=head.schema_version, guard=guard, author=current_author()
            )

    async def _compiled(self, tenant: str, version: str) -> CompiledSchema | None:
        """Return a stored version; None for no version, or one that this node can't compile and so never answers by."""
        with suppress(InvalidSchema, LimitExceeded):
            return (await self._invoker.resolver.plan(tenant, version)).schema if version else None
        return None

    async def _previous(self, tenant: str, latest: CompiledSchema) -> CompiledSchema | None:
        """Return the newest version that differs from the latest in more than comments and layout."""
        # Many applications write their schema again at each start.
        same = {latest.text}
        async for record in schema_versions(self._storage.schemas, tenant):
            if record.text not in same and (schema := await self._compiled(tenant, record.version)) != latest:
                return schema
            same.add(record.text)
        return None

    async def _without_unwritten(self, tenant: str, at_risk: Sequence[_Rows], head: Head) -> Sequence[_Rows]:
        """Leave out the kinds that no version has admitted. So a new relation costs no scan, and delays no write."""
        kinds = [each.kind for each in at_risk if each.needs is Allowance.REVIVED_GRANTS]
        if not kinds:
            return at_risk
        finder = DeclarationFinder({kind.member[1] for kind in kinds})
        texts = schema_texts(self._storage.schemas, tenant)
        admitted = _admitted({declaration async for text in texts for declaration in finder.find(text)})

        def may_have_rows(kind: DataKind) -> bool:
            # A rename copies orphans too, to names under which no version has admitted them.
            names = (kind.member, (kind.subject_type, kind.subject_relation))
            is_renamed = any(len(head.renames.all_names_of(*name)) > 1 for name in names)
            return is_renamed or (*kind.member, kind.subject_type, kind.subject_relation) in admitted

        return [each for each in at_risk if each.needs is Allowance.LIFTED_BANS or may_have_rows(each.kind)]


def _at_risk(latest: CompiledSchema, schema: CompiledSchema, allowed: Set[Allowance]) -> Iterator[_Rows]:
    for needs, find in ((Allowance.LIFTED_BANS, lifted_bans), (Allowance.REVIVED_GRANTS, revived_grants)):
        if needs not in allowed:
            yield from (_Rows(needs, kind) for kind in find(latest, schema))


def _admitted(declared: Set[Declaration]) -> Set[tuple[str, str, str, str]]:
    """Return entity type, member, subject type and subject relation of declared rows; the last two also empty."""
    admitted = set()
    for entity_type, _, name, targets in (each for each in declared if len(each) > 1):
        for target in targets.split("@"):
            subject_type, _, subject_relation = target.removesuffix(f":{WILDCARD}").partition("#")
            admitted.add((entity_type, name, subject_type, subject_relation))
    return admitted


def _judge(at_risk: Sequence[_Rows], groups: Sequence[Sequence[RowGroup]]) -> None:
    counted = (
        rows._replace(size=sum(size for sample, size in own if rows.kind.includes(sample) and not is_default(sample)))
        for rows, own in zip(at_risk, groups, strict=True)
    )
    if found := [rows for rows in counted if rows.size]:
        raise _RowsFound(found)


def _effect(needs: Allowance, found: Sequence[_Rows]) -> str:
    """Return a clause such as ``lifts bans: 3 stored rows of shed#barred stop counting``."""
    own = [each for each in found if each.needs is needs]
    kinds = ", ".join(f"{size} stored row{'s' * (size != 1)} of {kind.pattern}" for _, kind, size in own[:_MAX_NAMED])
    if rest := sum(each.size for each in own[_MAX_NAMED:]):
        kinds += f" and {rest} more"
    return f"lifts bans, since it ignores {kinds}" if needs is Allowance.LIFTED_BANS else f"revives {kinds}"


def _refusal(found: Sequence[_Rows]) -> str:
    sentences = []
    if bans := [each.kind for each in found if each.needs is Allowance.LIFTED_BANS]:
        remedy = next(filter(None, map(rename_hint, bans)), "keep their types in the schema, or use `renamed from`")
        sentences.append(
            f"it {_effect(Allowance.LIFTED_BANS, found)}; {remedy}. To lift the bans, delete the rows first, or ask for"
            f" it with --lift-bans or the header `{ALLOW}: {Allowance.LIFTED_BANS}`"
        )
    if len(bans) < len(found):
        sentences.append(
            f"it {_effect(Allowance.REVIVED_GRANTS, found)}, which an earlier version left behind. They may have been"
            " revoked since. Delete them with `ringward data delete` or Data.Delete, or ask for them with"
            f" --revive-grants or the header `{ALLOW}: {Allowance.REVIVED_GRANTS}`"
        )
    return f"the schema was not stored: {'. Also, '.join(sentences)}"
