"""``ringward coverage``: shows how much of a schema its validation file tests."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import click

from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.node_commands.output import format_options
from ringward.cli.terminal import say, say_json, say_line
from ringward.cli.validation_commands.validate import UNUSABLE, print_problems, print_summary, run_assertions
from ringward.model.errors import AuthzError
from ringward.schema.compiler import compile_schema
from ringward.tools.documents.documents import read_document
from ringward.tools.validation.coverage import Coverage, EntityCoverage, Share, coverage_of
from ringward.tools.validation.reader import read_validation_file
from ringward.tools.validation.runner import AssertionResult, Result

_PERCENT = click.IntRange(0, 100)

_EPILOG = """\b
Examples:
  ringward coverage schema.test.yaml
  ringward coverage schema.test.yaml --coverage-relationships 80 --output json

Exit code: 0 all assertions hold and enough is covered, 1 not so, 2 the file cannot be used."""


@click.command(epilog=_EPILOG, short_help="Tell how much of a schema its tests exercise.")
@click.argument("source", type=DOCUMENT_PATH, metavar="FILE|URL")
@click.option(
    "--coverage-relationships", type=_PERCENT, default=0, help="Least percentage of relation targets with a tuple."
)
@click.option("--coverage-attributes", type=_PERCENT, default=0, help="Least percentage of attributes with a value.")
@click.option(
    "--coverage-assertions", type=_PERCENT, default=0, help="Least percentage of permissions asserted, by scenario."
)
@format_options(["text", "json"], "Lines for people, or JSON for machines.")
def coverage(
    source: str, coverage_relationships: int, coverage_attributes: int, coverage_assertions: int, output: str
) -> None:
    """Tell how much of a schema its tests exercise.

    The validation file is run as by `ringward validate`. Then, for each entity: the targets of its relations that no
    relationship of the file has, the attributes without a value, and for each scenario the permissions it does not
    ask for. An entity with nothing to cover is covered; totals are means over the entities.
    """
    is_for_people = output == "text"
    try:
        file = read_validation_file(read_document(source))
        outcomes = asyncio.run(run_assertions(file, is_reported=is_for_people))
        covered = coverage_of(compile_schema(file.schema), file)
    except AuthzError as error:
        print_problems(source, error)
        raise click.exceptions.Exit(UNUSABLE) from error
    result = _CoverageResult(
        outcomes,
        covered,
        (
            _Threshold("relationships", coverage_relationships, covered.relationships_percent),
            _Threshold("attributes", coverage_attributes, covered.attributes_percent),
            _Threshold("assertions", coverage_assertions, covered.assertions_percent),
        ),
    )
    if is_for_people:
        print_summary(source, outcomes)
        _print_coverage(result)
    else:
        _print_coverage_json(result)
    raise click.exceptions.Exit(1 if result.failures else 0)


_POOR_PERCENT = 50  # a percentage up to this is printed in red, a higher one in green


class _Threshold(NamedTuple):
    """How much of a kind must be covered, and how much is."""

    kind: str
    min_percent: int
    percent: int

    @property
    def is_met(self) -> bool:
        """True if enough is covered."""
        return self.percent >= self.min_percent


@dataclass(frozen=True, slots=True)
class _CoverageResult:
    """The results of one file: its assertions, their coverage, and the required coverage."""

    outcomes: Sequence[AssertionResult]
    coverage: Coverage
    thresholds: Sequence[_Threshold]

    @property
    def failures(self) -> list[str]:
        """Why the command fails, one line each; empty if it does not."""
        broken = sum(outcome.result is not Result.PASSED for outcome in self.outcomes)
        assertions = [f"{broken} of {len(self.outcomes)} assertions do not hold"] if broken else []
        return assertions + [
            f"{each.kind} coverage < {each.min_percent}%" for each in self.thresholds if not each.is_met
        ]


def _print_coverage(result: _CoverageResult) -> None:
    """Print what each entity type leaves uncovered, the totals, any failures, and SUCCESS or FAILED."""
    say("\ncoverage", style="bold")
    for entity in result.coverage.entities:
        _print_entity(entity)
    say("\ntotal")
    for each in result.thresholds:
        _print_percent(each.kind, each.percent)
    for failure in result.failures:
        say(f"\n{failure}", style="red")
    say("\nFAILED" if result.failures else "\nSUCCESS", style="bold red" if result.failures else "bold green")


def _print_coverage_json(result: _CoverageResult) -> None:
    """Print the result as one JSON object, for pipelines."""
    coverage = result.coverage
    report = {
        "result": "FAILED" if result.failures else "SUCCESS",
        "failures": result.failures,
        "total": {each.kind: each.percent for each in result.thresholds},
        "entities": [_entity_json(entity) for entity in coverage.entities],
        "assertions": [
            {
                "scenario": outcome.assertion.scenario,
                "question": outcome.assertion.title,
                "result": outcome.result.value,
            }
            for outcome in result.outcomes
        ],
    }
    say_json(report)


def _print_entity(entity: EntityCoverage) -> None:
    say()
    say_line(f"  {entity.name}", style="bold")
    _print_share("relationships", entity.relationships)
    _print_share("attributes", entity.attributes)
    if not any(share.names for _, share in entity.assertions):
        _print_percent("  assertions", 100)
        return
    for scenario, share in entity.assertions:
        _print_share(f"assertions of {scenario}", share)


def _print_share(kind: str, share: Share) -> None:
    _print_percent(f"  {kind}", share.percent)
    for name in share.uncovered:
        say_line(f"      uncovered: {name}")


def _print_percent(kind: str, percent: int) -> None:
    say_line(f"  {kind}: {percent}%", style="red" if percent <= _POOR_PERCENT else "green")


def _entity_json(entity: EntityCoverage) -> Mapping[str, object]:
    return {
        "name": entity.name,
        "relationships": _share_json(entity.relationships),
        "attributes": _share_json(entity.attributes),
        "assertions": [{"scenario": scenario, **_share_json(share)} for scenario, share in entity.assertions],
    }


def _share_json(share: Share) -> Mapping[str, object]:
    return {"percent": share.percent, "uncovered": share.uncovered}
