"""Prints the plan and the results of a rollout, grouping the tenants that have the same result."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from ringward.cli.node_commands.impact import ImpactOptions, print_impacts
from ringward.cli.schema_commands.findings import changes_value, copied_value, findings_value, print_changes
from ringward.cli.schema_commands.rollout.tenants import UNUSABLE_SCHEMA, SchemaStatus, TenantRollout, compile_cached
from ringward.cli.terminal import say, say_line
from ringward.schema.compiled import CompiledSchema
from ringward.tools.client.schema_diff import SchemaChange, compiled_changes

_MAX_NAMED = 10
_LABELS = {SchemaStatus.OUTDATED: "to be changed", SchemaStatus.NO_SCHEMA: "without a schema"}

Tenants = Sequence[TenantRollout]


def by_schema(tenants: Tenants) -> list[list[TenantRollout]]:
    """Group tenants by their latest schema: the largest group first, and tenants without a schema last."""
    groups: dict[object, list[TenantRollout]] = {}
    for tenant in tenants:
        groups.setdefault(tenant.history[-1:], []).append(tenant)
    return sorted(groups.values(), key=lambda group: (not group[0].history, -len(group)))


def lines_of(tenants: Tenants, texts: Callable[[TenantRollout], Iterable[str]]) -> list[str]:
    """Return a line for each distinct non-empty text, prefixed with the tenants that have it."""
    groups: dict[str, list[TenantRollout]] = {}
    for tenant in tenants:
        for text in filter(None, texts(tenant)):
            groups.setdefault(text, []).append(tenant)
    return [f"{_names(group)}: {text}" for text, group in groups.items()]


def print_summary(tenants: Tenants, *, is_error: bool) -> None:
    """Print how many tenants have each status, and name the different ones."""
    counts = ", ".join(f"{count} {_LABELS.get(status, status)}" for status, count in _counts(tenants).items())
    scope = " visible to this key" if tenants[0].node.access.token else ""
    say(f"{_counted(tenants)}{scope}: {counts}", is_error=is_error)
    for line in lines_of(tenants, lambda one: [one.reason]):
        say_line(f"different: {line}", style="yellow", is_error=is_error)
    if max(Counter(one.reason for one in tenants if one.reason).values(), default=0) > _MAX_NAMED:
        say("--output json names all different tenants", is_error=is_error)


def print_statements(tenants: Tenants, draft: CompiledSchema) -> None:
    """Print the changed statements, once for each schema that is replaced."""
    for group in by_schema(tenants):
        say(f"{_names(group)}:{'' if group[0].history else ' first schema'}", style="bold")
        if (changes := _changes(group[0], draft)) is None:
            say("the statements cannot be compared")
        elif group[0].history:
            print_changes(changes)


def print_access(tenants: Tenants, options: ImpactOptions) -> None:
    """Print who gains or loses access in the first few tenants, beginning with those that fail an option."""
    compared = [one for one in tenants if one.impacts is not None]
    changed = [one for one in compared if any(each.may_widen or each.may_narrow for each in one.impacts or ())]
    if compared:
        say(f"access changes, or may, in {len(changed)} of {_counted(compared)} compared")
    # Only a few are printed, so put the worst first: violations, then gains of access.
    changed.sort(key=lambda one: (not one.violations, not any(each.may_widen for each in one.impacts or ())))
    for tenant in changed[:_MAX_NAMED]:
        say(f"{_names([tenant])}:", style="bold")
        print_impacts(tenant.impacts or (), options)
    if len(changed) > _MAX_NAMED:
        say(f"and {len(changed) - _MAX_NAMED} more; --output json has them all")


def report_value(tenants: Tenants, pending: Tenants, draft: CompiledSchema) -> dict[str, object]:
    """Return the result as a JSON value.

    Args:
        pending: The tenants that the plan changes.
    """
    groups = [(group, _changes(group[0], draft)) for group in by_schema(pending)]
    counts = {status.value: count for status, count in _counts(tenants).items()}
    written = sum(one.is_written for one in tenants)
    failed = sum(bool(one.error) for one in tenants)
    return {
        "summary": {**counts, "written": written, "failed": failed},
        "diffs": [
            {"tenants": [one.id for one in group], "changes": None if changes is None else changes_value(changes)}
            for group, changes in groups
        ],
        "tenants": [
            {
                "tenant": one.id,
                "status": one.status,
                "reason": one.reason or None,
                "written": one.is_written,
                "schema_version": one.version or None,
                "error": one.error or None,
                **findings_value(one.orphans, one.revived, one.impacts),
                **copied_value(one.copied),
            }
            for one in tenants
        ],
    }


def _changes(tenant: TenantRollout, draft: CompiledSchema) -> Sequence[SchemaChange] | None:
    try:
        return compiled_changes(compile_cached(tenant.text) if tenant.history else None, draft)
    except UNUSABLE_SCHEMA:
        return None


def _counts(tenants: Tenants) -> dict[SchemaStatus, int]:
    counts = Counter(one.status for one in tenants)
    return {status: counts[status] for status in SchemaStatus}


def _counted(tenants: Tenants) -> str:
    return f"{len(tenants)} tenant{'s' * (len(tenants) != 1)}"


def _names(tenants: Tenants) -> str:
    named = tenants[:_MAX_NAMED]
    more = f" and {len(tenants) - len(named)} more" if len(named) < len(tenants) else ""
    return f"tenant{'s' * (len(tenants) != 1)} {', '.join(repr(one.id) for one in named)}{more}"
