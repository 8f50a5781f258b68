"""Answers recorded checks again, under their own schema version or one that is not stored."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cachetools import LRUCache

from ringward.cluster.invoker.dated_checks import DatedCheck, DatedChecks, DatedReader, Moment, all_results
from ringward.cluster.invoker.invoker import Invoker
from ringward.engine.explain.explain import explain
from ringward.engine.plan import Plan
from ringward.engine.thread_jobs import ThreadJobs
from ringward.model.check import CheckRequest, Context, Question, Verdict
from ringward.model.errors import AuthzError, InvalidRequest, LimitExceeded, NotFound
from ringward.model.explanation import ExplainRequest
from ringward.model.snapshot import Snapshot, decode_snap_token, is_of_store
from ringward.schema.compiler import compile_schema

_MOST_CANDIDATES = 8  # plans of schemas that are not stored
_REASONS_AT_ONCE = 16


@dataclass(frozen=True, slots=True)
class RecordedCheck:
    """A check as it was asked. recorded: how it was answered; None for an error."""

    question: Question
    depth: int
    snap_token: str
    schema_version: str
    context: Context
    recorded: Verdict | None


class ReplayedCheck(NamedTuple):
    """The answer to a recorded check now.

    is_at_present: True if its moment could not be read any more, so that it was answered at the newest state. sentence:
    the reason, if it was asked for and the answer differs from the recorded one.
    """

    outcome: Verdict | AuthzError
    is_at_present: bool
    sentence: str = ""


class _Answer(NamedTuple):
    """The outcome of a check, and where it was found."""

    outcome: Verdict | AuthzError
    snapshot: Snapshot
    is_at_present: bool


class Replayer:
    """Replays recorded checks over one store."""

    def __init__(self, store: DatedReader, invoker: Invoker, *, mark: int) -> None:
        self._store = store
        self._invoker = invoker
        self._mark = mark
        self._candidates: LRUCache[str, Plan] = LRUCache(_MOST_CANDIDATES)
        self._compiling: ThreadJobs[str, Plan] = ThreadJobs()

    def __repr__(self) -> str:
        return f"<Replayer with {len(self._candidates)} schemas>"

    async def replay(
        self, tenant: str, schema: str, checks: Sequence[RecordedCheck], *, explains: bool
    ) -> Sequence[ReplayedCheck]:
        """The answers, in order. schema: the text to answer under; empty for the version that each check names.

        Each check is answered at its own moment while that can be read, otherwise at the newest state, which is the
        same for all. explains: whether to tell the reasons of answers that differ. Raises InvalidSchema for the text.
        """
        tokens = [self._readable(one.snap_token) for one in checks]
        versions = ["" if schema else one.schema_version for one in checks]
        plans = {"": await self._candidate(schema)} if schema else await self._plans(tenant, set(versions))
        dated: dict[int, DatedCheck] = {}
        found: dict[int, ReplayedCheck] = {}
        for number, (one, version) in enumerate(zip(checks, versions, strict=True)):
            plan = plans[version]
            if isinstance(plan, Plan):
                dated[number] = DatedCheck(version, plan, one.question, one.depth, one.context)
            else:
                found[number] = ReplayedCheck(plan, is_at_present=not tokens[number])
        answers = await self._answers(tenant, dated, tokens)
        differing = [number for number, answer in answers.items() if answer.outcome is not checks[number].recorded]
        reasons = await self._reasons(tenant, dated, answers, differing) if explains else {}
        for number, (outcome, _, is_at_present) in answers.items():
            found[number] = ReplayedCheck(outcome, is_at_present, reasons.get(number, ""))
        return [found[number] for number in range(len(checks))]

    async def _answers(
        self, tenant: str, checks: Mapping[int, DatedCheck], tokens: Sequence[str]
    ) -> Mapping[int, _Answer]:
        """The answers to all checks, by number. tokens: of all numbers; empty for the newest state."""
        numbers_at: dict[str, list[int]] = defaultdict(list)
        for number in checks:
            numbers_at[tokens[number]].append(number)
        at_present = numbers_at.pop("", [])
        moments = [Moment(decode_snap_token(token), numbers) for token, numbers in numbers_at.items()]
        evaluation = DatedChecks(self._store, tenant, checks)
        outcomes = await evaluation.outcomes(moments)
        answers: dict[int, _Answer] = {}
        for snapshot, numbers in moments:
            for number in numbers:
                if number in outcomes:
                    answers[number] = _Answer(outcomes[number], snapshot, is_at_present=False)
                else:
                    at_present.append(number)
        if at_present:
            present = await self._invoker.snapshot(tenant, "")
            outcomes = await evaluation.outcomes([Moment(present, at_present)])
            answers |= {number: _Answer(outcomes[number], present, is_at_present=True) for number in at_present}
        return answers

    async def _reasons(
        self,
        tenant: str,
        checks: Mapping[int, DatedCheck],
        answers: Mapping[int, _Answer],
        numbers: Sequence[int],
    ) -> Mapping[int, str]:
        """Why some checks are answered as they are; empty where that takes too much to tell."""
        slots = asyncio.Semaphore(_REASONS_AT_ONCE)

        async def reason(number: int) -> str:
            _, plan, question, depth, context = checks[number]
            if not isinstance(answers[number].outcome, Verdict):
                return ""
            request = ExplainRequest(CheckRequest(tenant, (question,), depth, context=context))
            async with slots:
                try:
                    return (await explain(self._store, plan, answers[number].snapshot, request)).sentence
                except LimitExceeded:
                    return ""

        return dict(zip(numbers, await all_results(map(reason, numbers)), strict=True))

    async def _plans(self, tenant: str, versions: Collection[str]) -> Mapping[str, Plan | NotFound]:
        """The plans of stored versions, or why there is none; the empty version is the latest."""
        plans: dict[str, Plan | NotFound] = {}
        for version in versions:
            try:
                plans[version] = await self._invoker.plan(tenant, version)
            except NotFound as error:
                plans[version] = error
        return plans

    async def _candidate(self, text: str) -> Plan:
        plan = self._candidates.get(text)
        if plan is None:
            plan = await self._compiling.join(text, lambda: Plan(compile_schema(text)), self._candidates.setdefault)
        return plan

    def _readable(self, snap_token: str) -> str:
        """The token, if it is one of this store."""
        try:
            return snap_token if snap_token and is_of_store(snap_token, self._mark) else ""
        except InvalidRequest:
            return ""
