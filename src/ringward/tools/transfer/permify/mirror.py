"""Synchronizes a node's tenants with a Permify, resuming where an earlier run stopped.

The saved state is a *moment*, the PostgreSQL snapshot up to which all changes are applied (see database.py), and for
each tenant how far the initial copy of its rows has come. Each round first applies the changes since that moment, then
copies the remaining rows. Applying a change twice has no effect, so it does not matter where the last run ended.

A failover of either database may lose writes, and on Permify's side it reuses the ids of which the moment consists.
Only a comparison then finds what differs.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import Protocol
from urllib.parse import quote

from ringward.text.limits import parse_json
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.pace import JobPace
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.backup.catalog import list_tenant_ids
from ringward.tools.transfer.import_log import ImportLog
from ringward.tools.transfer.ledger import WriteLedger
from ringward.tools.transfer.permify.database import PermifySnapshot
from ringward.tools.transfer.permify.tenant_mirror import MirrorOptions, TenantMirror, TenantReport
from ringward.tools.transfer.state_files import save_state, state_file

_log = logging.getLogger(__name__)


class ProgressDisplay(Protocol):
    """Shows the progress of a copy while the context lasts; it yields a function to call after each batch."""

    def __call__(
        self,
        count: Callable[[], int],
        *,
        done: str,
        share: Callable[[], float | None],
        is_giving_way: Callable[[], bool],
    ) -> AbstractContextManager[Callable[[], None]]:
        """Return the context.

        Args:
            count: Returns the number of rows so far.
            done: What was done to them, such as ``written``.
            share: Returns their share of all rows, from 0 to 1.
            is_giving_way: Returns whether the node slows the copy down.
        """


class Mirror:
    """Keeps a node's tenants equal to those of a Permify.

    Args:
        place: The address of Permify's database.

    Attributes:
        needs_comparison: Whether either database may have lost writes since the last ``verify``.
        pace: That of copies and comparisons. Changes are always applied at full speed.
    """

    def __init__(
        self, node: NodeClient, place: str, options: MirrorOptions, *, pace: JobPace, progress: ProgressDisplay
    ) -> None:
        self.pace = pace
        self._was_round_paced = False
        self.needs_comparison = False
        self._ledger = WriteLedger(node)
        self._ledger.track(node)
        self._server_start = ""
        self._progress = progress
        self._node = node
        self._place = place
        self._options = options
        self._tenants: dict[str, TenantMirror] = {}
        self._subject = ("permify", place, node.address, options.tenant, options.is_dry_run)
        self._identity = ""
        self._moment = ""

    @property
    def rejected(self) -> Mapping[Path, int]:
        """The number of rejected rows in each file that has any."""
        logs = [tenant.log for tenant in self._tenants.values()]
        return {log.rejected_file: log.progress.rejected for log in logs if log.progress.rejected}

    @property
    def changes(self) -> tuple[int, int]:
        """The numbers of items written and deleted as changes so far."""
        tenants = self._tenants.values()
        return sum(tenant.written for tenant in tenants), sum(tenant.deleted for tenant in tenants)

    @property
    def is_resumed(self) -> bool:
        """Whether there is a moment up to which all changes are applied."""
        return bool(self._moment)

    @property
    def is_copied(self) -> bool:
        """Whether no tenant has rows left to copy."""
        return all(tenant.is_copied for tenant in self._tenants.values())

    @property
    def position(self) -> int:
        """A number that grows as the copy advances."""
        return sum(tenant.position for tenant in self._tenants.values())

    def resume(self, snapshot: PermifySnapshot, *, from_start: bool) -> None:
        """Load the state that an earlier run saved, if there is any.

        Args:
            from_start: Whether to copy all rows again.
        """
        self._identity = snapshot.identity()
        bundles: dict[str, list[str]] = {}  # for every imported tenant, even one that Permify has since deleted
        with suppress(OSError, ValueError, KeyError, TypeError):
            saved = parse_json(state_file(self._subject).read_text("utf-8"))
            # A moment consists of transaction ids, which mean nothing in another database.
            self._moment = str(saved["moment"]) if saved["database"] == self._identity else ""
            bundles = dict(saved["bundles"])
        if not self._moment:
            return
        self.needs_comparison = True
        collected = snapshot.garbage_collected_tenants(self._moment)
        for tenant in self._selected({*snapshot.tenants(), *snapshot.definitions(), *bundles}):
            mirror = self._tenants[tenant] = self._mirror_of(tenant)
            mirror.bundles = set(bundles.get(tenant, ()))
            is_begun = mirror.log.resume()
            if is_begun and tenant in collected:
                _log.warning(
                    f"tenant {tenant!r} is copied anew: Permify no longer tells what was deleted since the last run. "
                    "The comparison at the end lists what is left over"
                )
            if from_start or (is_begun and tenant in collected):
                mirror.log.begin_anew()

    def update(self, snapshot: PermifySnapshot, *, max_paced_s: float = math.inf) -> None:
        """Bring all tenants to the state of the snapshot, or raise WritesLost.

        Args:
            max_paced_s: After this long, a paced copy leaves the rows that it has not read to the next round.
        """
        self._ledger.poll()
        server_start = snapshot.server_start()
        if self._server_start not in ("", server_start):
            _log.warning(f"{self._place} has restarted or failed over, so all tenants are compared")
            self.needs_comparison = True
        self._server_start = server_start
        if self._was_round_paced and snapshot.garbage_collected_tenants(self._moment) & self._tenants.keys():
            _log.warning(f"{self._place} may no longer tell what was deleted during the copy, so all rows are compared")
            self.needs_comparison = True
        names = snapshot.tenants()
        definitions = snapshot.definitions()
        changed = snapshot.changed_tenants(self._moment) if self._moment else frozenset()
        for tenant in self._selected({*names, *definitions, *self._tenants}):
            if tenant not in self._tenants:
                self._tenants[tenant] = self._mirror_of(tenant)
                self._tenants[tenant].log.begin_anew()
            self._node.tenant = tenant
            mirror = self._tenants[tenant]
            mirror.update_definitions(snapshot, definitions.get(tenant, ""), names.get(tenant))
            if not self._options.is_dry_run:
                self._ledger.expect(tenant, mirror.written_definitions)
            if tenant in changed:
                mirror.apply_changes(snapshot, self._moment)
        # Save the moment before the copy. If the copy is interrupted, the next run still applies the changes to the
        # rows that were copied.
        self._moment = snapshot.moment
        if not self._options.is_dry_run:
            bundles = {tenant: sorted(mirror.bundles) for tenant, mirror in self._tenants.items()}
            state = {"database": self._identity, "moment": self._moment, "bundles": bundles}
            save_state(state_file(self._subject), state)
        try:
            self._copy(snapshot, max_paced_s)
        finally:
            self._was_round_paced = self.pace.has_slowed()

    def verify(self, snapshot: PermifySnapshot, *, compares_all: bool) -> Iterator[TenantReport]:
        """Verify each tenant against the snapshot it was brought to; see ``TenantMirror.verify``."""
        for tenant, mirror in self._tenants.items():
            self._node.tenant = tenant
            yield mirror.verify(snapshot, compares_all=compares_all, pace=self.pace)
        self._ledger.verify()
        self.needs_comparison = False

    def forget_writes(self) -> None:
        """After WritesLost, have the next ``update`` import all definitions, and ``verify`` compare all rows."""
        self.needs_comparison = True
        self._ledger.clear()
        for mirror in self._tenants.values():
            mirror.forget_definitions()

    def other_tenants(self) -> Sequence[str]:
        """Return the node's tenants that are not known to come from Permify; none if one tenant was chosen."""
        if self._options.tenant:
            return []
        return sorted(set(list_tenant_ids(self._node)[0]) - self._tenants.keys())

    def _copy(self, snapshot: PermifySnapshot, max_paced_s: float) -> None:
        mirrors = [mirror for mirror in self._tenants.values() if not mirror.is_copied]
        if not mirrors:
            return
        total = snapshot.count([mirror.tenant for mirror in mirrors])
        stop_at_s = time.monotonic() + max_paced_s

        def must_stop() -> bool:
            return self.pace.has_slowed() and time.monotonic() >= stop_at_s

        def share() -> float:
            return min(sum(each.copied + each.log.progress.rejected for each in mirrors) / max(total, 1), 1.0)

        done = "would be written" if self._options.is_dry_run else "written"
        with self._progress(
            lambda: sum(each.copied for each in mirrors),
            done=done,
            share=share,
            is_giving_way=self.pace.is_giving_way,
        ) as on_progress:
            for mirror in mirrors:
                self._node.tenant = mirror.tenant
                mirror.copy(snapshot, pace=self.pace, on_progress=on_progress, must_stop=must_stop)
                if must_stop():
                    return

    def _selected(self, there: Collection[str]) -> Sequence[str]:
        """Return the tenants to import, sorted, or raise UnusableFile if the chosen one is not among them."""
        found = sorted(there)
        if not self._options.tenant:
            return found
        if self._options.tenant not in found:
            names = ", ".join(found[:20]) + (", …" if len(found) > 20 else "")
            raise UnusableFile(f"{self._place} has no tenant {self._options.tenant!r}; there are: {names or 'none'}")
        return [self._options.tenant]

    def _mirror_of(self, tenant: str) -> TenantMirror:
        rejected = self._options.rejected or Path("permify.rejected.csv")
        # Each tenant has its own file, so its id goes into the name, unless both the tenant and the file were chosen.
        if not (self._options.tenant and self._options.rejected):
            rejected = rejected.with_name(f"{quote(tenant, safe='')}.{rejected.name}")
        # The log's version is a constant, since a changed database does not invalidate the position of the copy.
        log = ImportLog((*self._subject, tenant), 1, rejected, has_lines=False)
        return TenantMirror(self._node, tenant, log, self._options)
