"""Formats the changed statements and rows of a schema comparison, for one tenant and for many."""

from __future__ import annotations

from collections.abc import Sequence

from ringward.api.rest.json_form import to_object
from ringward.cli.terminal import say
from ringward.model.caller import Allowance
from ringward.proto.ringward.v1.insight_pb2 import PermissionImpact
from ringward.tools.client.schema_diff import SchemaChange
from ringward.tools.transfer.orphans import CopiedRows, Orphans

ORPHANS = 1
"""The exit code if stored data would stop counting."""

_FLAGS = {Allowance.LIFTED_BANS: "--lift-bans", Allowance.REVIVED_GRANTS: "--revive-grants"}


def changes_value(changes: Sequence[SchemaChange]) -> list[object]:
    """Return the changed statements as a JSON value."""
    return [
        {"part": each.part, "before": each.before, "after": each.after}
        | ({"rename": each.step.effect.name.lower()} if each.step else {})
        for each in changes
    ]


def copied_value(copied: CopiedRows | None) -> dict[str, object]:
    """Return the JSON field for the rows that a rename copies; none if no rename starts."""
    return {"copied": {"count": copied.rows, "truncated": copied.is_truncated}} if copied else {}


def findings_value(
    orphans: Sequence[Orphans] | None, revived: Sequence[Orphans] | None, impacts: Sequence[PermissionImpact] | None
) -> dict[str, object]:
    """Return the effects on a tenant's data as a JSON value, with null for what was not compared."""
    return {
        "orphans": _rows_value(orphans),
        "revived": _rows_value(revived),
        "access": None if impacts is None else [to_object(each) for each in impacts],
    }


def _rows_value(rows: Sequence[Orphans] | None) -> list[object] | None:
    if rows is None:
        return None
    return [
        {"data": each.what, "count": each.count, "example": each.example}
        | ({"bans": each.bans} if each.bans else {})
        | ({"needs": each.needs} if each.needs else {})
        for each in rows
    ]


def needed_flags(orphans: Sequence[Orphans] | None, revived: Sequence[Orphans] | None) -> list[str]:
    """Return a line that names the flags without which a node refuses a schema that affects these rows, if any."""
    needed = {each.needs for rows in (orphans, revived) for each in rows or ()}
    flags = " and ".join(flag for needs, flag in _FLAGS.items() if needs in needed)
    return [f"refused: `schema write` needs {flags}, unless this goes back to the previous version"] if flags else []


def print_changes(changes: Sequence[SchemaChange]) -> None:
    """Print the old statements after ``-``, the new ones after ``+``, and renames after ``~``."""
    for change in changes:
        if change.step:
            say(f"~ {change.step}", style="yellow")
        if change.is_only_renamed:
            continue
        owner = f"{change.entity}: " if change.entity else ""
        for sign, text, style in (("-", change.before, "red"), ("+", change.after, "green")):
            if text:
                say(f"{sign} {owner}{text}", style=style)
    if not changes:
        say("nothing changes")
