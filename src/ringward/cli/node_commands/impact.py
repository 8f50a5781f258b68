"""Asks a node who gains and who loses access under a new schema, and prints that, also for a change of data."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import click
import grpc

from ringward.cli.node_commands.command import FAILED, read_duration
from ringward.cli.progress import progress_bar
from ringward.cli.terminal import give_up, say_line, warn
from ringward.explain.impact.summary import ONLY_NARROWS, example_text
from ringward.model.suggestions import closest_name
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.tools.client.connection import CallFailed, NodeClient

ACCESS_CHANGES = 3
"""The exit code of --fail-on-gain and --fail-on-loss."""

REFUSALS = (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNIMPLEMENTED)
"""The codes of a node that will not compare access for this caller, and of Permify, which cannot."""

_MAX_TIME_LIMIT_S = 3600
_STYLES = {"widens": "red", "narrows": "yellow", "unknown": "yellow"}


@dataclass(frozen=True, slots=True)
class ImpactOptions:
    """The values of the options that ``impact_options`` adds.

    Attributes:
        allow_gain: The permissions, as ``type.name``, and the types of subject, as ``type:*``, whose gains
            --fail-on-gain accepts.
        time_limit: For comparing access, in seconds.
        examples: How many subjects to list for each change; None to list none.
    """

    fail_on_gain: bool
    allow_gain: Sequence[str]
    fail_on_loss: bool
    time_limit: float
    examples: int | None

    def __post_init__(self) -> None:
        # Without the flag nothing is refused, although the option reads as if all other gains were.
        if self.allow_gain and not self.fail_on_gain:
            raise click.UsageError("--allow-gain makes an exception to --fail-on-gain, so it needs that option")

    @property
    def time_limit_ms(self) -> int:
        """The time limit for a request."""
        return max(1, round(self.time_limit * 1000))

    @property
    def may_fail(self) -> bool:
        """Whether the exit code depends on the comparison."""
        return self.fail_on_gain or self.fail_on_loss

    def ensure_known(self, schemas: Iterable[CompiledSchema]) -> None:
        """End the command if --allow-gain names a permission, relation or type that none of the schemas has.

        It takes only as many schemas as it needs.
        """
        if not self.allow_gain:
            return
        known: set[str] = set()
        for schema in schemas:
            for kind, entity in schema.entities.items():
                known.update(f"{kind}.{name}" for name in (*entity.permissions, *entity.relations))
                known.add(f"{kind}:*")
            if known.issuperset(self.allow_gain):
                return
        name = next(one for one in self.allow_gain if one not in known)
        similar = closest_name(name, sorted(known))
        hint = (
            f"did you mean {similar!r}?" if similar else "expected TYPE.PERMISSION, such as document.comment, or TYPE:*"
        )
        raise click.UsageError(f"--allow-gain: the schema has no permission or type {name!r}; {hint}")

    def violations(self, impacts: Sequence[pb.PermissionImpact]) -> list[str]:
        """Return a line for each of --fail-on-gain and --fail-on-loss that the results violate."""
        names = {
            "gain": [_name(one) for one in impacts if one.may_widen and self.fail_on_gain and not self._accepts(one)],
            "lose": [_name(one) for one in impacts if one.may_narrow and self.fail_on_loss],
        }
        return [f"someone {verb}s or may {verb} {', '.join(found)}" for verb, found in names.items() if found]

    def enforce(self, impacts: Sequence[pb.PermissionImpact] | None) -> None:
        """End the command if the results violate --fail-on-gain or --fail-on-loss."""
        if violations := self.violations(impacts or ()):
            give_up(*violations, code=ACCESS_CHANGES)

    def _accepts(self, impact: pb.PermissionImpact) -> bool:
        """Return whether --allow-gain names a permission, or every type of subject that may gain it."""
        types = {f"{one.subject_type.partition('#')[0]}:*" for one in impact.changes if one.kind not in ONLY_NARROWS}
        are_all_known = bool(types) and not impact.incomplete
        return _name(impact) in self.allow_gain or (are_all_known and types.issubset(self.allow_gain))


def impact_options[F: Callable[..., Any]](command: F) -> F:
    """Give a command the options of ``ImpactOptions``."""
    options = (
        click.option("--fail-on-gain", is_flag=True, help="Exit with 3 if anyone gains access, or may."),
        click.option(
            "--allow-gain",
            multiple=True,
            metavar="TYPE.PERMISSION",
            help="With --fail-on-gain, accept the gains of this permission, or as TYPE:* those of these subjects;"
            " may be repeated.",
        ),
        click.option("--fail-on-loss", is_flag=True, help="Exit with 3 if anyone loses access, or may."),
        click.option(
            "--time-limit",
            default="2m",
            show_default=True,
            callback=_read_time_limit,
            metavar="DURATION",
            help="For comparing access; the rest is reported as unknown.",
        ),
        click.option("--examples", type=click.IntRange(1, 1000), help="List so many subjects of each change."),
    )
    for option in reversed(options):
        command = option(command)
    return command


def comparison_of(
    node: NodeClient, text: str, version: str, options: ImpactOptions
) -> Iterator[pb.CompareSchemaResponse]:
    """Have the node compare a draft with a stored version, and return its stream of progress and results.

    Args:
        text: The draft.
        version: The stored version; empty for the latest.

    Raises:
        CallFailed: The comparison fails.
    """
    request = pb.CompareSchemaRequest(
        tenant_id=node.tenant,
        schema=text,
        schema_version=version,
        time_limit_ms=options.time_limit_ms,
        examples=options.examples,
    )
    return node.stream("/ringward.v1.Insight/CompareSchema", request, pb.CompareSchemaResponse)


def failure_message(error: CallFailed) -> str:
    """Return the message for a failed comparison."""
    return f"who gains or loses access is unknown: {error}"


def read_impacts(node: NodeClient, text: str, version: str, options: ImpactOptions) -> list[pb.PermissionImpact] | None:
    """Return the impact of a draft on each permission, showing a progress bar meanwhile.

    If the node refuses to compare and no --fail-on option depends on the result, this warns and returns None. Any other
    failure ends the command.
    """
    # Begin with an empty response, so that the bar always has a last one to read.
    responses = [pb.CompareSchemaResponse()]
    try:
        with progress_bar(lambda: "comparing access", share=lambda: responses[-1].progress or None) as update_progress:
            for response in comparison_of(node, text, version, options):
                responses.append(response)
                update_progress()
    except CallFailed as error:
        problem = failure_message(error)
        if options.may_fail or error.code not in REFUSALS:
            give_up(problem, code=FAILED)
        warn(problem)
        return None
    return [response.result for response in responses if response.HasField("result")]


def print_impacts(impacts: Sequence[pb.PermissionImpact], options: ImpactOptions, *, is_error: bool = False) -> None:
    """Print the permissions of the types that are affected, those with changes first."""
    types = {one.entity_type for one in impacts if one.affected}
    shown = [one for one in impacts if one.entity_type in types]
    width = max((len(_name(one)) for one in shown), default=0) + 3
    # False sorts first: gains come before losses, and those before unchanged permissions.
    for impact in sorted(shown, key=lambda one: (not one.may_widen, not one.may_narrow)):
        for line in impact.summary:
            say_line(_name(impact).ljust(width) + line, style=_STYLES.get(line.split(":")[0], ""), is_error=is_error)
        for change in impact.changes if options.examples else ():
            kind = pb.AccessChangeKind.Name(change.kind).removeprefix("ACCESS_CHANGE_KIND_").lower().replace("_", " ")
            for example in change.examples:
                say_line(f"  {kind}: {example_text(impact.entity_type, change, example)}", is_error=is_error)
    if len(shown) < len(impacts):
        say_line(f"all {'other ' if shown else ''}permissions are unchanged", is_error=is_error)


def _name(impact: pb.PermissionImpact) -> str:
    return f"{impact.entity_type}.{impact.permission}"


def _read_time_limit(context: click.Context, option: click.Parameter, text: str) -> float:
    seconds = read_duration(context, option, text)
    if not 0 <= seconds <= _MAX_TIME_LIMIT_S:
        raise click.BadParameter(f"expected at most 1h, got {text!r}")
    return seconds
