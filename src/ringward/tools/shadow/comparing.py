"""Repeats each observed call on the second system, and compares the answers.

If the answers differ:

1. Retry on the second system for up to ``lag_s``, since it may not have the latest writes yet.
2. Ask both systems again, since the data may have changed after the call, or its snap token may name an older state.
3. If they still disagree, ``difference.py`` looks for the cause.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc

from ringward.tools.client.connection import NodeAccess
from ringward.tools.shadow.answers import CallFailure, ComparableCall, FoundIds, NotReadable, SystemAnswer, read_call
from ringward.tools.shadow.difference import DifferenceExplainer, answers_agree, difference_of
from ringward.tools.shadow.known_differences import TOKEN_REFUSED
from ringward.tools.shadow.observed import ObservedCall, write_route
from ringward.tools.shadow.report import AnswerDifference, ComparisonReport
from ringward.tools.shadow.system import ComparedSystem, from_first_page, without_snap_token
from ringward.tools.shadow.token_filter import is_ringward_token
from ringward.tools.shadow.writes import WriteValidator

_MAX_AT_ONCE = 500  # concurrent comparisons; most of them wait for a second system that is behind
_THREADS = 16
_PAUSES = (0.05, 0.25, 0.7)  # before the second system is asked again, as fractions of lag_s
_MAX_UNEXPLAINED = 50  # differences that wait for an explanation
_MAX_REMEMBERED = 10_000  # cached explanations
_ENDING_S = 20.0
"""How long, beyond lag_s, comparisons in progress may take at shutdown.

Those of differing answers take longest, with five calls or more, and this process has a low priority.
"""


@dataclass(frozen=True, slots=True)
class ComparisonSettings:
    """The settings of the comparing process.

    Attributes:
        second: How to reach the second system. Its token, if it has one, replaces those of the callers.
        folder: Where scenarios are saved.
        lag_s: How far the second system may be behind.
        summary_every_s: The interval between summaries; 0 for none.
    """

    primary: NodeAccess
    second: NodeAccess
    folder: str
    lag_s: float
    summary_every_s: float
    is_json: bool

    @classmethod
    def of(cls, values: dict[str, Any]) -> ComparisonSettings:
        """Rebuild the settings from the result of ``asdict``."""
        return cls(**{**values, "primary": NodeAccess(**values["primary"]), "second": NodeAccess(**values["second"])})


class CallComparer:
    """Compares many calls concurrently.

    Args:
        on_difference: Called once for each question whose difference is not a known one.
        on_refusal: Called once for each reason for which Ringward would refuse a write.
        on_summary: Called periodically with the counts.
    """

    def __init__(
        self,
        settings: ComparisonSettings,
        first: ComparedSystem,
        second: ComparedSystem,
        *,
        on_difference: Callable[[AnswerDifference], None],
        on_refusal: Callable[[str], None],
        on_summary: Callable[[ComparisonReport], None],
    ) -> None:
        self.report = ComparisonReport()
        self._on_difference = on_difference
        self._on_summary = on_summary
        self._writes = WriteValidator(self.report.writes, on_refusal)
        self._settings = settings
        self._first = first
        self._second = second
        self._explainer = DifferenceExplainer(first, second, Path(settings.folder))
        self._explained: dict[str, str] = {}  # question -> its known difference, or "" for any other
        self._explaining = asyncio.Lock()
        self._unexplained = 0
        self._threads = ThreadPoolExecutor(_THREADS)
        self._slots = asyncio.Semaphore(_MAX_AT_ONCE)

    async def run(self, items: AsyncIterator[Any]) -> None:
        """Compare calls until ``items`` ends, then give the comparisons in progress a bounded time to finish.

        Args:
            items: What ``ComparisonQueue`` sends: the fields of an ``ObservedCall``, or a dict with the relay's counts.
        """
        running: set[asyncio.Task[None]] = set()
        async with asyncio.TaskGroup() as group:
            summaries = group.create_task(self._send_summaries())
            async for item in items:
                if isinstance(item, dict):
                    self.report.passed_on = item["passed_on"]
                    self.report.writes.not_validated += item["skipped_writes"]
                    for reason, count in item["skipped"].items():
                        self.report.skip(reason, count)
                    continue
                await self._slots.acquire()
                call = ObservedCall(*item)
                write = write_route(call.path, call.method)
                task = group.create_task(self._writes.validate(call, write) if write else self._compare(call))
                running.add(task)
                task.add_done_callback(running.discard)
                task.add_done_callback(lambda _: self._slots.release())
            if running:
                await asyncio.wait(running, timeout=self._settings.lag_s + _ENDING_S)
            # Tasks remove themselves when they finish, so these outlasted the wait.
            for task in (summaries, *running):
                task.cancel()
        self._threads.shutdown(wait=False, cancel_futures=True)
        self._writes.close()

    async def _compare(self, observed: ObservedCall) -> None:
        try:
            await self._compare_and_count(read_call(observed))
        except NotReadable:
            self.report.skip("calls that cannot be read")
        except _NotCompared as error:
            self.report.skip(str(error))
        except Exception as error:  # one odd answer must not end the comparison
            self.report.skip(f"an answer that cannot be understood ({type(error).__name__})")
        except asyncio.CancelledError:
            self.report.skip("not finished at the end")
            raise

    async def _compare_and_count(self, call: ComparableCall) -> None:
        """Compare one call and count the outcome, or raise _NotCompared."""
        _ensure_answered(self._first, call.answer)
        # A page is compared by the range of ids that it covers, and an unsorted page has no such range.
        if isinstance(call.answer, FoundIds) and not (call.answer.is_last or call.answer.is_sorted):
            raise _NotCompared("pages in the order of the database")
        answer = await self._ask(self._second, call)
        needs_filter = await self._fails_on_token(self._second, call, answer)
        if needs_filter:
            # Compare the answer that Permify would give behind token_filter.py.
            call = without_snap_token(call)
            answer = await self._ask(self._second, call)
        if answers_agree(call, call.answer, answer):
            if needs_filter:
                self.report.known[TOKEN_REFUSED] += 1
            else:
                self.report.agree += 1
            return
        for pause in _PAUSES:
            await asyncio.sleep(pause * self._settings.lag_s)
            if answers_agree(call, call.answer, await self._ask(self._second, call)):
                self.report.behind += 1
                return
        await self._explain(call)

    async def _explain(self, call: ComparableCall) -> None:
        """Find out why the answers differ, once for each question, and count the outcome.

        Explanations run one at a time, so they never have more than one call in flight on the first system.

        Raises:
            _NotCompared: Too many differences are waiting, or a system gave no answer.
        """
        # Calls that differ only in their page, or in which snap token they have, share one explanation.
        question = (
            f"{call.rpc} {bool(call.request.metadata.snap_token)} {from_first_page(without_snap_token(call).request)}"
        )
        if self._unexplained == _MAX_UNEXPLAINED:
            raise _NotCompared("more differences at once than can be explained")
        self._unexplained += 1
        try:
            async with self._explaining:
                if question not in self._explained:
                    found = await self._find_cause(call)
                    if found is None:
                        self.report.behind += 1
                        return
                    self._remember(question, found)
        finally:
            self._unexplained -= 1
        if known := self._explained[question]:
            self.report.known[known] += 1
        else:
            self.report.different += 1

    async def _find_cause(self, call: ComparableCall) -> str | AnswerDifference | None:
        """Ask both systems again, and explain their difference.

        Returns:
            The name of a known difference, a description of any other, or None if the systems now agree.

        Raises:
            _NotCompared: A system gave no answer.
        """
        newest = without_snap_token(call)
        first = await self._ask(self._first, newest)
        as_sent = await self._ask(self._second, call)
        if answers_agree(call, first, as_sent):
            # The first system was just asked without the snap token. If it failed on that token in the observed call,
            # this is a real difference and not lag.
            if await self._fails_on_token(self._first, call, call.answer):
                return difference_of(call, call.answer, as_sent, cause=TOKEN_REFUSED)
            return None
        second = await self._ask(self._second, newest) if call.request.metadata.snap_token else as_sent
        # If the second system agrees once the token is gone, the token is the cause.
        if answers_agree(call, first, second):
            return await self._on_thread(self._explainer.explain_token, call, first, as_sent)
        return await self._on_thread(self._explainer.explain, newest, first, second)

    async def _fails_on_token(self, system: ComparedSystem, call: ComparableCall, answer: SystemAnswer) -> bool:
        """Return whether the answer is Permify's failure on a snap token of Ringward."""
        return (
            isinstance(answer, CallFailure)
            and answer.code is grpc.StatusCode.INTERNAL
            and is_ringward_token(call.request.metadata.snap_token)
            and not await self._on_thread(system.is_ringward)
        )

    def _remember(self, question: str, found: str | AnswerDifference) -> None:
        if isinstance(found, AnswerDifference):
            self._on_difference(found)
        if len(self._explained) == _MAX_REMEMBERED:
            self._explained.clear()
        self._explained[question] = found if isinstance(found, str) else ""

    async def _ask(self, system: ComparedSystem, call: ComparableCall) -> SystemAnswer:
        answer = await self._on_thread(system.ask, call)
        _ensure_answered(system, answer)
        return answer

    async def _on_thread[T](self, work: Callable[..., T], *arguments: Any) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._threads, work, *arguments)

    async def _send_summaries(self) -> None:
        """Report the counts periodically, if they have changed."""
        passed_on = 0
        while self._settings.summary_every_s:
            await asyncio.sleep(self._settings.summary_every_s)
            if self.report.passed_on != passed_on:
                passed_on = self.report.passed_on
                self._on_summary(self.report)


class _NotCompared(Exception):
    """A call cannot be compared; the message is the reason."""


def _ensure_answered(system: ComparedSystem, answer: SystemAnswer) -> None:
    if isinstance(answer, CallFailure) and not answer.is_answer:
        text = answer.text or answer.code.name
        raise _NotCompared(text if system.name in text else f"no answer from {system.name}: {text}")
