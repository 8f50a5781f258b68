"""Handles the Erasure service: erases a subject from the store and the decision log, and reports what is left.

Unless the caller lifts the subject's bans, the deletion looks for them under the tenant's lock. So it also finds a ban
that was written after a dry run, or after this call began.

The grants that store the subject's relationships with a condition are erased with it. A kept ban keeps its whole grant.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Sequence, Set
from contextlib import suppress
from functools import partial
from typing import NamedTuple, Protocol

from ringward.api.rpc.author import current_author
from ringward.cluster.invoker.invoker import Invoker
from ringward.corrections.bans import FoundBan, bans_of_subject, filters_of
from ringward.engine.plan import Plan
from ringward.history.facts import FactReader, FoundFact
from ringward.history.lost_past import Loss, lost_permissions
from ringward.history.moments import version_at
from ringward.model.attributes import Attribute
from ringward.model.erasure import ErasedRows, Erasure, SubjectGrants, SubjectMentions, is_distinctive
from ringward.model.errors import ErrorCode, FailedPrecondition, InvalidRequest, InvalidSchema, LimitExceeded, NotFound
from ringward.model.history import Author, HistoryFilter
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import WILDCARD, EntityRef
from ringward.model.undo import RowKey
from ringward.proto.ringward.v1 import erasure_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.grants import grant_types
from ringward.storage.base import AtomicChange, Head, RequiredSchema, Storage
from ringward.storage.reads import PageRequest
from ringward.storage.renames.twins import forms_of
from ringward.storage.scans.id_scans import ReadIdStep

SETTLE_S = 2.0  # the minimum pause between the deletion and the removal of its rows
_ROWS_PER_SETTLING = 20_000  # so many deleted rows add another ``SETTLE_S``, since watchers need longer for them
_SCHEMAS_PER_PAGE = 50

_DRY_RUN = "dry-run:"  # marks a node in ``erased_at`` that has erased nothing
_OUT_OF_REACH = (
    "backups and exports; erase again after a restore",
    "PostgreSQL's dead rows, statistics and write-ahead log, until it has vacuumed, analyzed and recycled them",
    "logs and traces of the nodes, and decision logs of nodes that are stopped or sinks that are no longer in use",
    "copies made by Watch clients and log shippers",
)


class LogEraser(Protocol):
    """Erases from the decision log that a node keeps outside the store."""

    @property
    def node(self) -> str:
        """The opaque name of this node."""

    @property
    def is_postgres(self) -> bool:
        """Whether the store is PostgreSQL, which other nodes may share."""

    async def erase(self, erasure: Erasure, *, erased_at: Set[str], node_count: int) -> None:
        """Erase a subject from this node's log, and report whether other nodes may have logs too.

        Args:
            erased_at: The nodes that the erasure has reached, including this one.
            node_count: The number of nodes according to the caller; 0 if unknown.
        """


class _SubjectFacts(NamedTuple):
    """What a tenant has of a subject.

    Attributes:
        kept: The keys of the bans and of their grants, if the caller keeps them.
        deleted: The keys of the other facts.
    """

    bans: Sequence[FoundBan]
    kept: Set[RowKey]
    deleted: Sequence[RowKey]


class ErasureService:
    """Implements the Erasure service.

    Args:
        is_person: Returns whether a caller's name is the subject of a token, and not the name of a key.
    """

    def __init__(
        self, storage: Storage, invoker: Invoker, *, logs: LogEraser, is_person: Callable[[str], bool]
    ) -> None:
        self._storage = storage
        self._invoker = invoker
        self._logs = logs
        self._is_person = is_person
        self._out_of_reach = [text for text in _OUT_OF_REACH if logs.is_postgres or not text.startswith("PostgreSQL")]

    async def erase(self, request: pb.EraseSubjectRequest) -> pb.EraseSubjectResponse:
        """Erase a subject from the store and from this node's decision log, and report what is left.

        It can also fail like any write. ADR 0024 explains the two commits.

        Raises:
            InvalidRequest: The subject is the wildcard, or both ``keep_bans`` and ``lift_bans`` are set.
            NotFound: The tenant is unknown.
            FailedPrecondition: The subject has bans, and neither is set. Nothing has changed then.
        """
        tenant = request.tenant_id
        subject = EntityRef(request.subject.type, request.subject.id)
        if subject.id == WILDCARD:
            raise InvalidRequest(f"{subject} is not one subject; delete its relationships", ErrorCode.VALIDATION)
        if request.keep_bans and request.lift_bans:
            raise InvalidRequest("set keep_bans or lift_bans, not both", ErrorCode.VALIDATION)
        head = await self._storage.head(tenant)
        # A mistyped tenant must not pass for an erasure. A deleted one has a history, and may have decisions.
        if not head.schema_version and not await self._has_history(tenant, HistoryFilter()):
            raise NotFound(f"tenant {tenant!r} has no schema", ErrorCode.SCHEMA_NOT_FOUND)
        plan = await self._latest_plan(tenant, head)
        mentions = await self._mentions_of(tenant, subject, plan)
        grants, shared_grants = await self._grants_of(tenant, subject)
        reader = FactReader.at(self._storage, tenant, head.snapshot)
        facts = await _find(reader, request, mentions, grants, plan=plan, head=head)
        author = _author_of(mentions)
        deletion = head.snapshot
        deleted = len(facts.deleted)
        if not request.dry_run:
            deletion, deleted, facts = await self._delete(request, mentions, grants, facts=facts, author=author)
            # A grant that was written since the first search has lost only its holder, and must be reported.
            grants = {**grants, **(await self._grants_of(tenant, subject)).own}
        erasure = Erasure(tenant, mentions, request.dry_run, facts.kept, grants)
        erasure.report.remaining += (
            f"the id of the grant {grant} is a hash of the subject, but it has other holders too; erase it too"
            for grant in sorted(shared_grants)
        )
        # The caller passes ``erased_at`` on from node to node. A dry run at a node must not count for a real erasure.
        erased_at = {name for name in request.erased_at if request.dry_run or not name.startswith(_DRY_RUN)}
        erased_at.add(_DRY_RUN + self._logs.node if request.dry_run else self._logs.node)
        reached = {name.removeprefix(_DRY_RUN) for name in erased_at}
        erase_logs = partial(self._logs.erase, erasure, erased_at=reached, node_count=request.node_count)
        response = pb.EraseSubjectResponse(erased_at=sorted(erased_at), out_of_reach=self._out_of_reach)
        if request.dry_run:
            await erase_logs()
            # Only the first node counts what the store has, since all nodes share it.
            if not request.erased_at:
                await self._storage.erase(erasure, head.snapshot)
                response.deleted = deleted
                erasure.report.history_entries += response.deleted  # those that the deletion would add
        else:
            response.deleted = deleted
            # Apply the deletion here before its rows are removed: an index that missed it would be loaded again.
            await self._invoker.tenants.read_back(tenant)
            # Until the read lease has run out, checks may still use the deleted rows, and log them.
            await self._invoker.tenants.commit_wait.wait()
            await _settle(response.deleted)
            await erase_logs()
            async with self._invoker.writes.writing(tenant):
                await self._storage.erase(erasure, deletion, author=author)
            response.snap_token = encode_snap_token(deletion, self._storage.mark)
        response.MergeFrom(_findings(erasure, facts.bans))
        if plan and erasure.report.rows:
            for loss in await self._lost_past(tenant, erasure.rows):
                response.lost_past.add(
                    permission=loss.member,
                    reason=loss.reason,
                    checks_remain=loss.checks_remain,
                    known_subjects_remain=loss.known_subjects_remain,
                )
        return response

    async def _grants_of(self, tenant: str, subject: EntityRef) -> SubjectGrants:
        """Return the subject's grants, also those of types that only an earlier schema version has."""
        types: set[str] = set()
        relations: set[str] = set()
        async for schema in self._schemas_with_conditions(tenant):
            for grant in grant_types(schema):
                holders = schema.entities[grant.name].relations[grant.holder]
                if held := {target.relation for target in holders if target.type == subject.type}:
                    types.add(grant.name)
                    relations |= held
        if not types:
            return SubjectGrants({})
        return await self._storage.history.grants_of(tenant, subject, types=types, relations=relations)

    async def _schemas_with_conditions(self, tenant: str) -> AsyncIterator[CompiledSchema]:
        """Yield the tenant's schemas that may have grant types, without compiling the others."""
        wanted = PageRequest(_SCHEMAS_PER_PAGE)
        while True:
            page = await self._storage.schemas.read_page(tenant, wanted)
            for record in page.items:
                # The rule of a grant calls this function.
                if "parameters" in record.text:
                    with suppress(InvalidSchema, LimitExceeded):
                        yield (await self._invoker.resolver.plan(tenant, record.version)).schema
            if not page.next_token:
                return
            wanted = PageRequest(_SCHEMAS_PER_PAGE, page.next_token)

    async def _lost_past(self, tenant: str, rows: ErasedRows) -> list[Loss]:
        """Return the largest loss of each permission, under the schemas of all moments that can be asked about."""
        versions = await self._storage.schemas.stored_times(tenant)
        collected_until = await self._storage.times.oldest_time(tenant="")
        oldest = version_at(versions, collected_until) if collected_until else ""
        losses: dict[str, Loss] = {}
        for stored in reversed(versions):
            note = "" if stored == versions[-1] else f", under the earlier schema version {stored.version}"
            # A version that does not compile here answers no question anyway, and must not prevent an erasure.
            with suppress(InvalidSchema, LimitExceeded):
                plan = await self._invoker.resolver.plan(tenant, stored.version)
                async for loss in lost_permissions(plan.schema, rows):
                    if loss.member not in losses or loss.extent > losses[loss.member].extent:
                        losses[loss.member] = loss._replace(reason=loss.reason + note)
            if stored.version == oldest:
                break
        return list(losses.values())

    async def _delete(
        self,
        request: pb.EraseSubjectRequest,
        mentions: SubjectMentions,
        grants: Collection[EntityRef],
        *,
        facts: _SubjectFacts,
        author: Author,
    ) -> tuple[Snapshot, int, _SubjectFacts]:
        """Begin the erasure and delete the subject's facts; return the commit, their number, and what it has found."""
        tenant = request.tenant_id
        # From here on no undo restores the subject's rows.
        await self._storage.history.begin_erasure(tenant, mentions.subject)

        async def find(plan: Plan, head: Head, read_step: ReadIdStep) -> Set[RowKey]:
            nonlocal facts
            reader = FactReader(read_step)
            facts = await _find(reader, request, mentions, grants, plan=plan, head=head)
            # SQL may have deleted a relationship and left its times.
            return {*facts.deleted, *await reader.timed_keys_of(mentions.subject, *grants)} - facts.kept

        while not request.lift_bans:
            head = await self._storage.head(tenant)
            if not (plan := await self._latest_plan(tenant, head)):
                break
            schema = RequiredSchema(head.schema_version)
            try:
                async with self._invoker.writes.writing(tenant):
                    commit = await self._storage.delete_found(
                        tenant, partial(find, plan, head), schema=schema, author=author
                    )
            except FailedPrecondition:
                # It has found a ban after all, and has deleted nothing.
                await self._storage.history.cancel_erasure(tenant, mentions.subject)
                raise
            except NotFound:
                if (await self._storage.head(tenant)).schema_version == head.schema_version:
                    raise
            else:
                return commit, len(facts.deleted), facts
        async with self._invoker.writes.writing(tenant):
            change = AtomicChange(deletes=[*filters_of(mentions.subject, *grants)])
            commit, deleted = await self._storage.apply(tenant, change, author=author)
        return commit, deleted, facts

    async def _latest_plan(self, tenant: str, head: Head) -> Plan | None:
        return await self._invoker.resolver.plan(tenant, head.schema_version) if head.schema_version else None

    async def _mentions_of(self, tenant: str, subject: EntityRef, plan: Plan | None) -> SubjectMentions:
        """Return a matcher for the subject's mentions, and decide whether its bare id counts as one.

        ``user:sales`` always means the subject, but ``sales`` alone may mean ``team:sales``. So a value that equals the
        id counts only if no entity of another type has that id. For a caller's name, and for a distinctive id such as
        an e-mail address, only the types of ``_actor_types`` are considered as other meanings.
        """
        others = [type_ for type_ in plan.schema.entities if type_ != subject.type] if plan else []
        sharing = {
            each for each in others if await self._has_history(tenant, HistoryFilter(involving=(each, subject.id)))
        }
        is_only_actor = not (plan and sharing & _actor_types(plan))
        return SubjectMentions(
            subject,
            owns_values=is_only_actor if is_distinctive(subject.id) else not sharing,
            owns_caller=is_only_actor and self._is_person(subject.id),
        )

    async def _has_history(self, tenant: str, where: HistoryFilter) -> bool:
        return bool((await self._storage.history.read(tenant, where, PageRequest(1))).items)


async def _find(
    reader: FactReader,
    request: pb.EraseSubjectRequest,
    mentions: SubjectMentions,
    grants: Collection[EntityRef],
    *,
    plan: Plan | None,
    head: Head,
) -> _SubjectFacts:
    """Return the facts of the subject and its grants, or raise if a real erasure has no choice about bans."""
    facts = await reader.facts_of(mentions.subject)
    bans = await bans_of_subject(reader, plan, mentions.subject, facts) if plan else []
    if bans and not (request.keep_bans or request.lift_bans or request.dry_run):
        raise FailedPrecondition(
            f"the subject has bans, {len(bans)} in all: {_text_of(bans[0].fact, mentions)} restricts {bans[0].denies}."
            " Nothing was erased; set keep_bans (--keep-bans) to keep them with the id, or lift_bans (--lift-bans) to"
            " erase them too"
        )
    # Deleting the twin of a ban would delete the ban too.
    kept = {form for ban in bans if request.keep_bans for form in forms_of(ban.fact.key, head.renames)}
    # If the holder of a grant is a ban, the ban needs the grant's link and values too.
    banning = {ban.fact.entity for ban in bans if request.keep_bans and ban.fact.entity in grants}
    kept.update(fact.key for fact in await reader.facts_of(*banning))
    keys = dict.fromkeys(fact.key for fact in (*facts, *await reader.facts_of(*grants)))
    return _SubjectFacts(bans, kept, [key for key in keys if key not in kept])


def _actor_types(plan: Plan) -> set[str]:
    """Return the types that act, such as ``user``.

    A relation holds them directly: not as a userset, like a group, and not for an arrow to follow, like a parent.
    """
    arrows = plan.reverse.arrows
    return {
        target.type
        for entity in plan.schema.entities.values()
        for relation, targets in entity.relations.items()
        for target in targets
        if not target.relation and not arrows.get((entity.name, relation))
    }


def _author_of(mentions: SubjectMentions) -> Author:
    """Return the current call's author without the subject's id, which the erasure would otherwise store again."""
    caller, *texts = mentions.redact_author(current_author())
    return Author(caller, *map(mentions.redact_own, texts))


def _findings(erasure: Erasure, bans: Sequence[FoundBan]) -> pb.EraseSubjectResponse:
    report = erasure.report
    return pb.EraseSubjectResponse(
        found=report.has_changes or bool(bans),
        rows=report.rows,
        history_entries=report.history_entries,
        decisions=report.decisions,
        redacted=report.redacted,
        remaining=report.remaining,
        similar=[f"{place}: {count}" for place, count in sorted(report.similar.items()) if count],
        bans=[
            pb.Ban(fact=_text_of(fact, erasure.mentions), permission=denies, pending=fact.is_pending)
            for fact, denies, _ in bans
        ],
    )


def _text_of(ban: FoundFact, mentions: SubjectMentions) -> str:
    item = ban.item
    text = f"{item.entity_type}:{item.entity_id}${item.name}" if isinstance(item, Attribute) else str(item)
    return mentions.redact_fact(text)


async def _settle(deleted: int) -> None:
    """Let watchers receive the deletion before its rows are removed, and other nodes write their queued decisions."""
    await asyncio.sleep(SETTLE_S * (1 + deleted / _ROWS_PER_SETTLING))
