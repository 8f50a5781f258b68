"""Answers recorded checks again, under their own schema version or one that is not stored."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import Known, State, StateRequest, TokenUse, choose_state
from ringward.cluster.task_group import all_results
from ringward.cluster.tenants import TenantHead
from ringward.engine.check.check import check
from ringward.engine.plan import Plan
from ringward.explain.explain import sentence_of
from ringward.explain.replay.draft_rows import DraftRenames
from ringward.explain.replay.masked_rules import masked_plan
from ringward.model.check import CheckRequest, Context, Question, Verdict
from ringward.model.errors import AuthzError, InvalidRequest, LimitExceeded, NotFound, RuleFailed, SnapshotExpired
from ringward.model.renames.names import SchemaNames
from ringward.model.snapshot import is_of_store
from ringward.storage.base import version_digest

_ANY_VERSION = "any"  # a placeholder, since only the state is resolved: each check gets its plan from ``_Plans``
_CHECKS_AT_ONCE = 32

_Plans = dict[str, tuple[str, Plan] | NotFound]
"""For each recorded version, the name and plan of the schema to answer under, or why there is none."""


class MaskedContextNeeded(InvalidRequest):
    """A recorded check is undecided, and its masked context data might have decided it."""


@dataclass(frozen=True, slots=True)
class RecordedCheck:
    """A check from the decision log.

    Attributes:
        recorded: Its verdict; None for an error.
        masks: The paths of its context data that were left out of the record.
    """

    question: Question
    depth: int
    snap_token: str
    schema_version: str
    context: Context
    recorded: Verdict | None
    masks: tuple[str, ...] = ()


class ReplayedCheck(NamedTuple):
    """The new answer to a recorded check.

    Attributes:
        is_at_present: Whether it was answered at the newest state, since its own snapshot could not be read.
        sentence: The reason, if that was requested and the answer differs from the recorded one.
    """

    outcome: Verdict | AuthzError
    is_at_present: bool
    sentence: str = ""


class Replayer:
    """Replays recorded checks on this node.

    A check needs no read of the store if the tenant index has its snapshot, as it has most of those since its load.
    """

    def __init__(self, invoker: Invoker, *, mark: int) -> None:
        self._invoker = invoker
        self._mark = mark

    async def replay(
        self, tenant: str, schema: str, checks: Sequence[RecordedCheck], *, explains: bool
    ) -> Sequence[ReplayedCheck]:
        """Return the new answers to recorded checks, in order.

        Each check is answered at its own snapshot while that can be read, and otherwise at the newest state, which is
        the same for all.

        Args:
            schema: The text to answer under; empty for the version that each check names.
            explains: Whether to add a reason to answers that differ from the recorded ones.

        Raises:
            InvalidSchema: The text does not compile.
            FailedPrecondition: The tenant's renames don't allow the text as its next version.
        """
        draft = None
        if schema:
            name = f"unstored {version_digest(schema)}"  # for the keys of cached sub-checks
            draft = await self._invoker.tenants.catalog.draft(schema)
            plans: _Plans = dict.fromkeys((one.schema_version for one in checks), (name, draft))
        else:
            plans = await self._plans(tenant, {one.schema_version for one in checks})
        wanted = StateRequest(tenant, schema_version=_ANY_VERSION)
        replay_all = partial(self._replay_all, checks, plans, explains=explains, draft=draft)
        return await self._invoker.resolver.run(wanted, replay_all)

    async def _replay_all(
        self,
        checks: Sequence[RecordedCheck],
        plans: _Plans,
        present: State,
        head: TenantHead | None,
        *,
        explains: bool,
        draft: Plan | None,
    ) -> list[ReplayedCheck]:
        assert head is not None, "the present is a head"
        tenant = head.name
        known = Known(head.database, head, is_fresh=True)
        # Under a draft, a request may have the names that the node would accept once the draft is stored.
        drafted = DraftRenames(draft.schema, head.renames) if draft else None
        replay_at = partial(self._replay_at, tenant, drafted=drafted, explains=explains)

        async def replay_one(one: RecordedCheck) -> ReplayedCheck:
            token = self._readable(one.snap_token)
            plan = plans[one.schema_version]
            if isinstance(plan, NotFound):
                return ReplayedCheck(plan, is_at_present=not token)
            version, compiled = plan
            names: SchemaNames = drafted or compiled.schema
            era = len(head.renames.steps) if drafted else compiled.era
            if token:
                with suppress(SnapshotExpired):
                    past = choose_state(StateRequest(tenant, token, version, use=TokenUse.PAST), known)
                    assert isinstance(past, State), "a fresh head decides about every token"
                    # With a rename in between, the version would find no rows of one name.
                    if not head.renames.misfit(names, era, past.snapshot):
                        renames = drafted.log if drafted else head.renames.at(past.snapshot)
                        return await replay_at(one, ResolvedRequest(past, compiled, head, renames))
            if error := head.renames.misfit(names, era, present.snapshot):
                return ReplayedCheck(error, is_at_present=True)
            renames = drafted.log if drafted else head.renames
            at = ResolvedRequest(replace(present, schema_version=version), compiled, head, renames)
            return (await replay_at(one, at))._replace(is_at_present=True)

        found: list[ReplayedCheck] = []
        for start in range(0, len(checks), _CHECKS_AT_ONCE):
            found += await all_results(map(replay_one, checks[start : start + _CHECKS_AT_ONCE]))
        return found

    async def _replay_at(
        self, tenant: str, one: RecordedCheck, at: ResolvedRequest, *, drafted: DraftRenames | None, explains: bool
    ) -> ReplayedCheck:
        try:
            request = await self._invoker.fitter.fit(
                CheckRequest(tenant, (one.question,), one.depth, context=one.context), at
            )
        except (InvalidRequest, NotFound) as error:
            return ReplayedCheck(error.copy(), is_at_present=False)
        plan = masked_plan(at.plan, one.masks)
        has_masked_rules = plan is not at.plan
        if has_masked_rules:
            # Another version name keeps the sub-checks of this plan apart from the real ones in the cache.
            version = f"{at.state.schema_version} without {one.masks}"
            at = ResolvedRequest(replace(at.state, schema_version=version), plan, at.tenant, at.renames)
        memory = self._invoker.lookups.memory(at, request)
        reader = drafted.reader_over(memory.reader) if drafted else memory.reader
        try:
            # The memory has facts and sub-checks of the rows as they are stored, so it is of no use with copies.
            (answer,) = await check(
                reader, at.plan, at.snapshot, request, memory=memory if reader is memory.reader else None
            )
        except LimitExceeded as error:
            return ReplayedCheck(error.copy(), is_at_present=False)
        if has_masked_rules and isinstance(answer.outcome, AuthzError):
            # Only the first failure is reported, so any failure of a defined member may hide that of a masked rule.
            member = (one.question.entity.type, one.question.permission)
            if member in plan.schema.reach or isinstance(answer.outcome, RuleFailed):
                return ReplayedCheck(MaskedContextNeeded(str(answer.outcome)), is_at_present=False)
        sentence = ""
        if explains and isinstance(answer.outcome, Verdict) and answer.outcome is not one.recorded:
            with suppress(LimitExceeded):
                sentence = await sentence_of(reader, at.plan, at.snapshot, request)
        return ReplayedCheck(answer.outcome, is_at_present=False, sentence=sentence)

    async def _plans(self, tenant: str, versions: Collection[str]) -> _Plans:
        """Return the plan of each stored version, or its NotFound; the empty version is the latest."""
        resolver = self._invoker.resolver
        plans: _Plans = {}
        for version in versions:
            try:
                if version:
                    # A version that a rename has retired still answers the checks from before that.
                    plans[version] = version, await resolver.plan_for_write(tenant, version)
                else:
                    latest = await resolver.resolve(StateRequest(tenant))
                    plans[version] = latest.state.schema_version, latest.plan
            except NotFound as error:
                plans[version] = error.copy()
        return plans

    def _readable(self, snap_token: str) -> str:
        """Return the token if it is valid and of this store, else an empty text."""
        try:
            return snap_token if snap_token and is_of_store(snap_token, self._mark) else ""
        except InvalidRequest:
            return ""
