"""Runs a rollout in three passes over the tenants: read their histories, compare them all, and only then write.

It keeps no state of its own, so any later run finishes an interrupted one.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from itertools import chain
from threading import Event
from time import monotonic

import grpc

from ringward.cli.node_commands.command import FAILED
from ringward.cli.node_commands.impact import ACCESS_CHANGES, ImpactOptions
from ringward.cli.node_commands.output import print_one
from ringward.cli.progress import progress_bar
from ringward.cli.schema_commands.findings import ORPHANS, needed_flags
from ringward.cli.schema_commands.rollout import report
from ringward.cli.schema_commands.rollout.options import RolloutOptions
from ringward.cli.schema_commands.rollout.report import Tenants, lines_of
from ringward.cli.schema_commands.rollout.shared_schema import why_not_shared
from ringward.cli.schema_commands.rollout.tenants import (
    UNUSABLE_SCHEMA,
    SchemaStatus,
    TenantRollout,
    compile_cached,
    fingerprint,
)
from ringward.cli.schema_commands.sources import compile_or_exit, load_schema
from ringward.cli.terminal import console, give_up, say, warn
from ringward.schema.compiled import CompiledSchema
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.schemas.composition import ComposedSchema
from ringward.tools.transfer.backup.catalog import list_tenant_ids
from ringward.tools.transfer.backup.state import client_for
from ringward.tools.transfer.orphans import orphan_lines

DIFFERENT_TENANTS = 4
"""The exit code if tenants with a different schema were left out unasked."""

_THREADS = 2  # a node runs two comparisons at once; more would wait there, which counts towards their time limit
_MAX_TIMEOUTS = 4
_LINE_EVERY_S = 5.0
_NOT_TRIED = "not tried, because the node does not answer"
_NOT_STORED = "the schema was not stored in any tenant"


@dataclass(frozen=True, slots=True, kw_only=True)
class Rollout:
    """One run of ``schema write`` or, as a dry run, of ``schema diff``."""

    options: RolloutOptions
    impact: ImpactOptions
    output: str
    dry_run: bool
    fail_on_orphans: bool = False

    def run(self, node: NodeClient, composed: ComposedSchema) -> None:
        """Plan, compare and write, and end the command if its exit code is not 0."""
        draft = compile_or_exit(composed)
        for warning in composed.warnings(draft):
            warn(str(warning))
        tenants = self._plan(node, draft)
        self.impact.ensure_known(chain([draft], _stored_schemas(tenants)))
        different = [one for one in tenants if one.status is SchemaStatus.DIFFERENT]
        left_out = set() if self.options.overwrite_different else {one.id for one in different}
        pending = [one for one in tenants if one.status is not SchemaStatus.CURRENT and one.id not in left_out]
        if not self.dry_run and any(one.status is SchemaStatus.CURRENT for one in tenants):
            node.wait_for_read_lease()
        report.print_summary(tenants, is_error=self.output != "text")
        if self.output == "text":
            report.print_statements(pending, draft)
        try:
            self._compare(pending, draft)
            self._enforce(pending)
            if not self.dry_run:
                self._write(pending, composed.text)
        finally:
            # A script gets its JSON report also if the run fails or is interrupted.
            if self.output != "text":
                print_one(report.report_value(tenants, pending, draft), "", self.output)
        # Without --previous, no tenant with a schema was changed. --skip-different must not make that a success.
        undecided = [one for one in different if one.history] if left_out and not self.options.previous else []
        if undecided:
            example = report.by_schema(undecided)[0][0]
            give_up(
                "name the schema to replace with --previous, since the tenants don't share one.\n"
                "To get the file of the most frequent schema:\n"
                f"  ringward schema read --tenant {shlex.quote(example.id)} > previous.perm",
                code=DIFFERENT_TENANTS,
            )
        if left_out and not self.options.skip_different:
            give_up(
                f"different tenants left out: {len(left_out)}; review each with `schema diff --tenant`, then choose"
                " --skip-different or --overwrite-different, or name the schemas to replace with --previous",
                code=DIFFERENT_TENANTS,
            )

    def _plan(self, node: NodeClient, draft: CompiledSchema) -> Tenants:
        """Return the selected tenants with their status.

        Ends the command if a tenant cannot be read, since its history could change the plan.
        """
        previous = {fingerprint(compile_or_exit(load_schema([source])).text) for source in self.options.previous}
        ids, has_unregistered = list_tenant_ids(node)
        if not has_unregistered:
            warn(f"{node.address} lists only tenants that were created: name any others with --tenant")
        visible = {tenant: TenantRollout(client_for(node, tenant)) for tenant in ids}
        selected = [visible[tenant] for tenant in _matching(ids, self.options.tenants or ["*"])]
        # Without --previous, the histories of all visible tenants decide whether they share a schema.
        known = selected if previous else list(visible.values())
        _for_each(known, TenantRollout.read, "reading")
        _require_success(known, _NOT_STORED)
        target = fingerprint(draft.text)
        unshared = why_not_shared((one.history for one in known), target)
        for tenant in (one for one in selected if one.history):
            if tenant.history[-1] == target:
                tenant.status = SchemaStatus.CURRENT
                continue
            if not previous:
                tenant.reason = unshared
            elif tenant.history[-1] not in previous:
                tenant.reason = "not a schema that --previous names"
            tenant.status = SchemaStatus.DIFFERENT if tenant.reason else SchemaStatus.OUTDATED
        # A tenant without a schema has nothing to compare with, yet its first schema may grant access.
        if self.impact.fail_on_gain:
            _for_each(
                [one for one in selected if not one.history], lambda one: one.check_first_schema(draft), "reading"
            )
            _require_success(selected, _NOT_STORED)
        return selected

    def _compare(self, tenants: Tenants, draft: CompiledSchema) -> None:
        def compare(tenant: TenantRollout) -> None:
            tenant.compare_data(draft)
            if self.dry_run or self.impact.may_fail:
                tenant.compare_access(draft.text, self.impact)

        _for_each(tenants, compare, "comparing")
        for line in (
            *lines_of(tenants, lambda one: one.warnings),
            *lines_of(tenants, lambda one: orphan_lines(one.orphans or (), "orphaned:")),
            *lines_of(tenants, lambda one: (f"revived: {each}" for each in one.revived or ())),
            *lines_of(tenants if self.dry_run else (), lambda one: needed_flags(one.orphans, one.revived)),
            *lines_of(tenants, lambda one: [str(one.copied or "")]),
        ):
            warn(line)
        if self.output == "text":
            report.print_access(tenants, self.impact)

    def _enforce(self, tenants: Tenants) -> None:
        """End the command if a --fail-on option applies, or cannot be evaluated for some tenant.

        The exit codes take precedence in the same order as for one tenant.
        """
        outcome = () if self.dry_run else (_NOT_STORED,)
        if self.dry_run or self.fail_on_orphans or self.impact.may_fail:
            _require_success(tenants, *outcome)
        orphans = lines_of(tenants, lambda one: ["stored data would stop counting"] if one.orphans else [])
        violations = lines_of(tenants, lambda one: one.violations)
        # For a diff, violations take precedence over orphans. For a write, --fail-on-orphans comes first.
        fails_on_orphans = not violations if self.dry_run else self.fail_on_orphans
        if orphans and fails_on_orphans:
            give_up(*orphans, *violations, *outcome, code=ORPHANS)
        if violations:
            give_up(*violations, *outcome, code=ACCESS_CHANGES)

    def _write(self, tenants: Tenants, text: str) -> None:
        """Write the schema to the tenants, and last to those without a schema.

        The order matters after an interruption. Without --previous, the next run continues only if a tenant has changed
        from the shared schema to the new one, or none has the new one yet.
        """
        ordered = [one for group in report.by_schema(tenants) for one in group if not one.error]
        try:
            _for_each(ordered, lambda one: one.write(text), "writing")
            written = [one for one in ordered if one.is_written and not one.error]
            _for_each(written, TenantRollout.verify, "verifying")
        except KeyboardInterrupt:
            warn("interrupted; run the command again to finish")
            raise
        say(f"written: {sum(one.is_written for one in tenants)} of {len(tenants)}", is_error=self.output != "text")
        _require_success(tenants, "once that is fixed, run the command again to finish")


def _stored_schemas(tenants: Tenants) -> Iterator[CompiledSchema]:
    for text in {one.text for one in tenants if one.history}:
        with suppress(*UNUSABLE_SCHEMA):
            yield compile_cached(text)


def _matching(ids: Sequence[str], patterns: Sequence[str]) -> list[str]:
    """Return the ids that match any pattern, or end the command if a pattern matches none."""
    found: set[str] = set()
    for pattern in patterns:
        if not (matches := {tenant for tenant in ids if fnmatchcase(tenant, pattern)}):
            give_up(f"no tenant matches {pattern!r}; visible tenants: {len(ids)}", code=FAILED)
        found |= matches
    return sorted(found)


def _require_success(tenants: Tenants, *outcome: str) -> None:
    if problems := lines_of(tenants, lambda one: [one.error]):
        give_up(*problems, *outcome, code=FAILED)


def _for_each(tenants: Tenants, step: Callable[[TenantRollout], None], activity: str) -> None:
    """Run a step for each tenant, show the progress, and record failures in the tenants.

    Once the node is unavailable or has timed out repeatedly, the remaining tenants are not tried.
    """
    stopped = Event()
    timeouts = []

    def attempt(tenant: TenantRollout) -> None:
        if stopped.is_set():
            tenant.error = _NOT_TRIED
            return
        try:
            step(tenant)
        except UNUSABLE_SCHEMA as error:
            tenant.error = f"the stored schema is not usable: {error}; replace it with --tenant"
        except CallFailed as error:
            tenant.error = str(error)
            if error.code is grpc.StatusCode.DEADLINE_EXCEEDED:
                timeouts.append(tenant)
            if error.code is grpc.StatusCode.UNAVAILABLE or len(timeouts) >= _MAX_TIMEOUTS:
                stopped.set()

    def progress() -> str:
        return f"{activity}: {done} of {len(tenants)} tenants"

    pool = ThreadPoolExecutor(_THREADS)
    done = 0
    printed_s = monotonic()
    is_log = not console(is_error=True).is_terminal
    try:
        with progress_bar(progress, share=lambda: done / len(tenants)) as update_progress:
            for _ in pool.map(attempt, tenants):
                done += 1
                update_progress()
                if is_log and monotonic() - printed_s > _LINE_EVERY_S:
                    say(progress(), is_error=True)
                    printed_s = monotonic()
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # after Ctrl-C, closing the connection ends the running calls
