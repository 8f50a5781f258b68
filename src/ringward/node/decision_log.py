"""Opens the decision log of a node, and connects its recorder, queue, sink and search."""
# ruff: noqa: PLC0415 - a node imports only the sink that it uses

from __future__ import annotations

import asyncio
import json
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import astuple, dataclass, field
from typing import TYPE_CHECKING

import structlog

from ringward.api.settings import DecisionLogSettings, DecisionSink, WhenFull
from ringward.cluster.task_group import kept_running
from ringward.decision_log.group_commit import GroupCommit
from ringward.decision_log.streams import DecisionStreams
from ringward.model.backoff import FailureStreak
from ringward.model.erasure import Erasure
from ringward.node.cluster import address_of
from ringward.node.exporting import ExportQueues, export_running
from ringward.node.settings import NodeSettings
from ringward.storage.base import Storage
from ringward.telemetry.export_queue import CountedQueue, ExportQueue, ExportQueueSettings, RejectedItems
from ringward.telemetry.settings import LogSettings

if TYPE_CHECKING:
    from ringward.decision_log.file import DecisionFile
    from ringward.decision_log.recorder import DecisionRecorder
    from ringward.decision_log.search import DecisionSearch
    from ringward.decision_log.table import DecisionTable

log = structlog.get_logger(__name__)

_PER_BATCH = {DecisionSink.FILE: 2_000, DecisionSink.OTLP: 500, DecisionSink.POSTGRES: 500}
_LINGER_S = 0.25
_FLUSH_TIMEOUT_S = 3.0
_MAX_TRIES = 10

_Send = Callable[[Sequence[str]], Awaitable[RejectedItems | None]]


@dataclass(frozen=True, slots=True)
class DecisionLog:
    """The decision log of a node.

    Attributes:
        recorder: None if nothing is recorded.
        streams: Serves clients that search the log.
        file: The sink, if it is a file.
        collector: The address of the sink, if it is a collector.
        queue: Holds the records that are not written yet.
        removal_failures: Of removing old records, if the sink is a table.
    """

    recorder: DecisionRecorder | None
    streams: DecisionStreams
    file: DecisionFile | None = None
    collector: str = ""
    queue: CountedQueue | None = None
    removal_failures: FailureStreak = field(default_factory=FailureStreak)

    async def erase(self, erasure: Erasure, node: str) -> None:
        """Erase a subject from the log's files, and report the records that are out of reach.

        A log in a table is erased by the store.
        """
        report = erasure.report
        # Queued records may name the subject, and would be written after the erasure.
        if self.queue is not None and not await _is_written_soon(self.queue):
            report.remaining.append("this node has decisions that it could not write yet; erase again once it has")
        if self.collector:
            report.remaining.append(f"decisions were sent to {self.collector}; erase them there")
        if self.file is not None:
            await self.file.erase(erasure, node)


NO_DECISION_LOG = DecisionLog(None, DecisionStreams(None, "there is no decision log; decisions.enabled switches it on"))


@asynccontextmanager
async def opened_decision_log(
    settings: NodeSettings, storage: Storage, export_queues: ExportQueues
) -> AsyncIterator[DecisionLog]:
    """Open the decision log for the duration of the context.

    Raises:
        Misconfigured: It cannot be written.
    """
    decisions = settings.decisions
    if decisions is None:
        yield NO_DECISION_LOG
        return
    from ringward.decision_log.recorder import DecisionRecorder
    from ringward.decision_log.records import DecisionEncoder
    from ringward.decision_log.slow_checks import SlowCheckRecorder

    encoder = DecisionEncoder(address_of(settings) if settings.cluster else socket.gethostname(), storage.mark)
    async with AsyncExitStack() as stack:
        search: DecisionSearch | None = None
        file = None
        collector = ""
        removal_failures = FailureStreak()
        send: _Send
        if decisions.sink is DecisionSink.FILE:
            search = file = _prepared_file(decisions)
            place = str(decisions.path)
            send = file.write
        elif decisions.sink is DecisionSink.POSTGRES:
            search = table = _table_of(storage, decisions)
            await stack.enter_async_context(kept_running(table.remove_old))
            removal_failures = table.removal_failures
            place = "the database"
            send = table.write
        else:
            place, send = await stack.enter_async_context(_collector(settings, decisions))
            collector = place
        queue = await stack.enter_async_context(_running_queue(decisions, place, send))
        export_queues["decisions"] = queue
        slow = None
        if decisions.keeps_slow and settings.slow_call_s:
            slow = SlowCheckRecorder(decisions, encoder, queue, slow_s=settings.slow_call_s)
        recorder = DecisionRecorder(decisions, encoder, queue, slow=slow)
        streams = DecisionStreams(search, f"the decision log is sent to {place}: search it there")
        yield DecisionLog(recorder, streams, file, collector, queue, removal_failures)


async def ensure_sink(settings: NodeSettings) -> None:
    """Raise as ``opened_decision_log`` would for a sink outside the database."""
    decisions = settings.decisions
    if decisions is None or decisions.sink is DecisionSink.POSTGRES:
        return
    if decisions.sink is DecisionSink.FILE:
        _prepared_file(decisions)
        return
    async with _collector(settings, decisions):
        pass


def _prepared_file(decisions: DecisionLogSettings) -> DecisionFile:
    from ringward.decision_log.file import DecisionFile

    file = DecisionFile(
        decisions.path, max_bytes=decisions.max_bytes, max_files=decisions.max_files, is_durable=decisions.is_durable
    )
    file.prepare()
    return file


async def _is_written_soon(queue: CountedQueue) -> bool:
    """Wait until the records that are queued now are written or lost, and return False on a timeout."""
    # The sum of all counts is the number of records ever queued. Later ones don't prolong the wait.
    queued = sum(astuple(queue.counts))
    with suppress(TimeoutError):
        async with asyncio.timeout(_FLUSH_TIMEOUT_S):
            while queue.counts.sent + queue.counts.lost < queued:  # noqa: ASYNC110 - queues have no event for it
                await asyncio.sleep(_LINGER_S / 5)
            return True
    return False


@asynccontextmanager
async def _running_queue(
    decisions: DecisionLogSettings, place: str, send: _Send
) -> AsyncIterator[ExportQueue[str] | GroupCommit]:
    """Run the queue in front of the sink while the context lasts.

    Its losses are logged at the end, when metrics can no longer report them.
    """
    if decisions.is_durable:
        commits = GroupCommit(place, send, _queue_settings(decisions))
        async with kept_running(commits.run):
            yield commits
        return
    queue = ExportQueue("decisions", place, send, _queue_settings(decisions), noun="decision data")
    try:
        async with export_running(queue):
            yield queue
    finally:
        if queue.counts.lost:
            log.error("records of the decision log were lost", to=place, lost=queue.counts.lost, sent=queue.counts.sent)


def _queue_settings(decisions: DecisionLogSettings) -> ExportQueueSettings:
    """Return the settings of the queue; with ``when_full: wait``, a batch is retried until the node stops."""
    return ExportQueueSettings(
        max_waiting=decisions.queue_size,
        max_per_batch=min(_PER_BATCH[decisions.sink], decisions.queue_size),
        linger_s=_LINGER_S,
        max_tries=sys.maxsize if decisions.when_full is WhenFull.WAIT else _MAX_TRIES,
        flush_timeout_s=_FLUSH_TIMEOUT_S,
    )


def _table_of(storage: Storage, decisions: DecisionLogSettings) -> DecisionTable:
    from ringward.decision_log.table import DecisionTable
    from ringward.storage.postgres.store import PostgresStorage

    assert isinstance(storage, PostgresStorage), "the configuration was checked"
    return DecisionTable(storage.decisions, keep_s=decisions.keep_s)


@asynccontextmanager
async def _collector(settings: NodeSettings, decisions: DecisionLogSettings) -> AsyncIterator[tuple[str, _Send]]:
    """Connect to an OTLP collector, and yield its address and the function that sends a batch."""
    from ringward.telemetry.pipelines import decision_sender

    assert decisions.destination, "the configuration was checked"
    service_name = settings.telemetry.logs.service_name if settings.telemetry.logs else "ringward"
    logs = LogSettings(decisions.destination, service_name)
    async with decision_sender(logs, settings.telemetry.release, _event_of) as send:
        yield decisions.destination.address, send


def _event_of(record: str) -> Mapping[str, object]:
    """Convert a record to a log event, with nested fields flattened to names like ``caller.address``."""
    fields = json.loads(record)
    time = fields.pop("time")
    event: dict[str, object] = {
        "event": f"{fields['subject']} {fields['permission']} {fields['entity']}",
        "event.name": "ringward.decision",
        "level": "info",
        "timestamp": time,
    }
    for name, value in fields.items():
        if name in ("cost", "caller"):
            event |= {f"{name}.{inner}": each for inner, each in value.items()}
        else:
            event[name] = value if isinstance(value, str | int | float) else json.dumps(value)
    return event
