"""Replays records in concurrent batches, in bounded memory."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor

from ringward.tools.replay.comparison import ReplayComparison, ReplayedBatch
from ringward.tools.replay.record_reader import LoggedCheck

_BATCH_SIZE = 500
_BATCH_BYTES = 1 << 20  # nodes take messages of 4 MB unless set otherwise
_MAX_WAITING = 10_000  # checks of all tenants together


def replay_checks(
    checks: Iterable[LoggedCheck],
    comparison: ReplayComparison,
    on_batch: Callable[[ReplayedBatch], None],
    *,
    calls: int,
) -> None:
    """Replay checks, and pass the outcome of each batch to ``on_batch``, in order.

    Args:
        calls: How many calls run at a time.

    Raises:
        CallFailed: A call failed despite retries.
    """
    pending: deque[Future[ReplayedBatch]] = deque()
    with ThreadPoolExecutor(calls) as pool:
        try:
            for batch in _batches(checks):
                pending.append(pool.submit(comparison.compare, batch))
                # Queue enough to keep the threads busy, but don't read the whole log ahead of them.
                if len(pending) > 2 * calls:
                    on_batch(pending.popleft().result())
            while pending:
                on_batch(pending.popleft().result())
        except BaseException:
            # Leaving the pool waits for its threads, so end their retries first.
            comparison.stop()
            pool.shutdown(wait=False, cancel_futures=True)
            raise


def _batches(checks: Iterable[LoggedCheck]) -> Iterator[Sequence[LoggedCheck]]:
    """Yield batches of checks, each of a single tenant."""
    waiting: dict[str, list[LoggedCheck]] = defaultdict(list)
    sizes_bytes: dict[str, int] = defaultdict(int)
    count = 0
    for check in checks:
        tenant = check.decision.tenant_id
        size_bytes = check.decision.ByteSize()
        if len(waiting[tenant]) >= _BATCH_SIZE or sizes_bytes[tenant] + size_bytes > _BATCH_BYTES:
            count -= len(waiting[tenant])
            sizes_bytes[tenant] = 0
            if batch := waiting.pop(tenant):
                yield batch
        waiting[tenant].append(check)
        sizes_bytes[tenant] += size_bytes
        count += 1
        # With many tenants, batches may never fill up. Flush all of them to bound the memory.
        if count >= _MAX_WAITING:
            yield from waiting.values()
            waiting.clear()
            sizes_bytes.clear()
            count = 0
    yield from waiting.values()
