"""Counts the telemetry that is sent and lost, and logs once when a collector fails and once when it is back."""

from __future__ import annotations

import threading
import time
from typing import Any

import structlog

from ringward.telemetry.export_queue import ExportFailed, ExportQueueCounts
from ringward.telemetry.exporters import Exporter

log = structlog.get_logger(__name__)


class CountedExporter:
    """Wraps an exporter for the SDK's batch processors, and counts its items.

    Items are admitted before they enter the processor's queue, since the processor would drop them uncounted, with a
    log line that is itself telemetry. The class is thread-safe.

    Args:
        capacity: The size of the processor's queue.
    """

    def __init__(self, exporter: Exporter, capacity: int) -> None:
        self.capacity = capacity
        self._exporter = exporter
        self._log = log.bind(signal=exporter.signal.value, to=exporter.address)
        self._lock = threading.Lock()
        self._sent = self._lost = self._waiting = self._sending = self._overflow = 0
        self._failing_since_s: float | None = None
        self._is_flooded = self._has_logged_rejection = self._is_closed = False

    @property
    def counts(self) -> ExportQueueCounts:
        """The current counts."""
        with self._lock:
            return ExportQueueCounts(self._sent, self._lost, self._waiting, self._sending)

    def admit(self) -> bool:
        """Count an item as waiting and return True, or count it as lost and return False if the queue is full."""
        with self._lock:
            if self._waiting < self.capacity:
                self._waiting += 1
                return True
            self._lost += 1
            self._overflow += 1
            return False

    def export(self, batch: Any) -> None:
        """Send admitted items, blocking until that is done.

        Args:
            batch: A list of items, or the state of all metrics, which counts as one item.
        """
        items = len(batch) if isinstance(batch, list) else 1
        with self._lock:
            self._waiting -= items
            self._sending += items
        lost = items
        try:
            rejected = self._exporter.send(batch)
        except ExportFailed as failure:
            self._log_failure(str(failure))
        else:
            lost = min(rejected.items, items) if rejected else 0
            if rejected and not self._has_logged_rejection:
                self._has_logged_rejection = True
                self._log.warning("the collector rejects some of the telemetry", **rejected._asdict())
            self._log_success()
        finally:
            with self._lock:
                self._sending -= items
                self._sent += items - lost
                self._lost += lost

    def shutdown(self) -> None:
        """Abort the export in progress; later batches are lost."""
        self._is_closed = True
        self._exporter.close()

    def _log_failure(self, reason: str) -> None:
        if self._failing_since_s is None and not self._is_closed:
            self._failing_since_s = time.monotonic()
            self._log.warning("telemetry cannot be sent", reason=reason)

    def _log_success(self) -> None:
        with self._lock:
            overflow = self._overflow
            self._overflow = 0
        if self._failing_since_s is not None:
            after_s = round(time.monotonic() - self._failing_since_s, 1)
            self._failing_since_s = None
            self._log.info("telemetry is sent again", after_s=after_s, lost_in_all=self._lost)
        elif overflow and not self._is_flooded:
            self._log.warning("more telemetry comes than can be sent", lost=overflow)
        # An overflow lasts until the queue has drained, so that it is logged once and not for every batch.
        self._is_flooded = overflow > 0 or (self._is_flooded and self._waiting > 0)
