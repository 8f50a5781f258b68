"""``ringward validate``: tests a schema with the assertions of a validation file."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Sequence

import click
from rich.progress import track

from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.terminal import console, say, say_line, stdout_is_terminal, warn
from ringward.model.errors import AuthzError, InvalidSchema
from ringward.node.node import open_services
from ringward.node.settings import NodeSettings
from ringward.schema.faults import schema_problems
from ringward.schema.source import MAX_SCHEMA_BYTES
from ringward.tools.documents.documents import UnusableFile, read_document
from ringward.tools.transfer.store_validation import read_store
from ringward.tools.transfer.validation_folder import validation_files_in
from ringward.tools.validation.admission import admit_data, file_warnings
from ringward.tools.validation.clients import InProcessClient, ServiceClient
from ringward.tools.validation.file import ValidationFile
from ringward.tools.validation.reader import read_validation_file
from ringward.tools.validation.runner import (
    Assertion,
    AssertionResult,
    Result,
    answer_text,
    assertions_of,
    load,
    run_assertion,
)
from ringward.tools.validation.schema_files import is_folder, refuse_special_file

UNUSABLE = 2  # the exit code for a file that cannot be run at all

_MIN_FOR_PROGRESS_BAR = 200  # from this many assertions on, a terminal shows a progress bar instead of every success

_EPILOG = """\b
Examples:
  ringward validate schema.test.yaml
  ringward validate tests/
  ringward validate https://gist.github.com/somebody/0123456789abcdef

Exit code: 0 all assertions hold, 1 some do not, 2 a file or folder cannot be used."""


@click.command(epilog=_EPILOG, short_help="Test a schema against what it should allow.")
@click.argument("files", type=DOCUMENT_PATH, metavar="FILE|FOLDER|URL...", nargs=-1, required=True)
def validate(files: tuple[str, ...]) -> None:
    """Test a schema against what it should allow.

    A FILE holds a schema, some relationships and attributes, and scenarios that say who may do what (YAML). It is
    loaded into a private node in memory, and every assertion is checked. Nothing outside this command is touched.
    As a FILE, `-` is standard input. A store file of SpiceDB or OpenFGA is translated, and its own assertions are run.
    A FOLDER stands for all .yaml and .yml files below it, except the tuple files that these name.
    """
    is_many = len(files) > 1
    codes = [
        _validate_folder(each) if is_folder(each) else _validate_one(each, is_one_of_many=is_many) for each in files
    ]
    raise click.exceptions.Exit(max(codes))


async def run_assertions(file: ValidationFile, *, is_reported: bool = True) -> list[AssertionResult]:
    """Load a file into a private node, check its assertions, and return the results in order.

    Args:
        is_reported: Print each result as it arrives.

    Raises:
        AuthzError: The file's schema or data is refused.
    """
    for warning in file.warnings:
        warn(str(warning))
    schema = admit_data(file)
    for warning in file_warnings(file, schema):
        warn(warning)
    async with open_services(NodeSettings(max_schema_bytes=MAX_SCHEMA_BYTES)) as services:
        server = InProcessClient(services)
        await load(server, file)
        assertions = assertions_of(file)
        if not is_reported:
            return [await run_assertion(server, assertion) for assertion in assertions]
        say(f"schema, {len(file.relationships)} relationships and {len(file.attributes)} attributes are loaded")
        return await _settle_all(server, assertions)


def print_problems(source: str, error: AuthzError) -> None:
    """Print why a file cannot be used, one line for each problem, on the error stream."""
    match error:
        case UnusableFile(problems=problems):
            pass
        case InvalidSchema():
            for report in schema_problems(error, source):
                say(f"error: {report}", style="red", is_error=True)
            return
        case _:
            problems = (f"{source}: {error}",)
    for problem in problems:
        say_line(f"error: {problem}", style="red", is_error=True)


def _validate_folder(folder: str) -> int:
    """Run each file below a folder, list those that do not pass, and return the worst exit code."""
    try:
        paths = validation_files_in(folder)
    except UnusableFile as error:
        print_problems(folder, error)
        return UNUSABLE
    codes = {path: _validate_one(path, is_one_of_many=True, found=found) for path, found in paths.items()}
    failed = [path for path, code in codes.items() if code]
    say()
    say_line(
        f"{folder}: {len(paths) - len(failed)} of {len(paths)} files pass", style="bold red" if failed else "bold green"
    )
    for path in failed:
        say_line(f"  {'cannot be used' if codes[path] == UNUSABLE else 'fails'}: {path}", style="red")
    return max(codes.values())


def _validate_one(source: str, *, is_one_of_many: bool, found: Sequence[str] = ()) -> int:
    """Run one file, print the results, and return the exit code.

    Args:
        is_one_of_many: Print the file's name as a heading.
        found: If the file was found in a folder, the paths that it reads. A pipe or a device among them is refused.
    """
    if is_one_of_many:
        say()
        say_line(source, style="bold underline")
    try:
        for path in found:
            refuse_special_file(path)
        document = read_document(source)
        outcomes = asyncio.run(run_assertions(read_store(document) or read_validation_file(document)))
    except AuthzError as error:
        print_problems(source, error)
        return UNUSABLE
    print_summary(source, outcomes)
    return 0 if all(outcome.result is Result.PASSED for outcome in outcomes) else 1


async def _settle_all(server: ServiceClient, assertions: Sequence[Assertion]) -> list[AssertionResult]:
    """Check the assertions, print the results, and return them in order.

    On a terminal, a long run shows a progress bar, and then only what did not pass.
    """
    if not (stdout_is_terminal() and len(assertions) >= _MIN_FOR_PROGRESS_BAR):
        return [outcome async for outcome in _settle_and_print_each(server, assertions)]
    bar = track(assertions, description="checking", console=console(), transient=True)
    outcomes = [await run_assertion(server, assertion) for assertion in bar]
    for outcome in outcomes:
        if outcome.result is not Result.PASSED:
            _print_outcome(outcome)
    return outcomes


async def _settle_and_print_each(
    server: ServiceClient, assertions: Sequence[Assertion]
) -> AsyncIterator[AssertionResult]:
    scenario = None
    kind = None
    for assertion in assertions:
        if assertion.scenario != scenario:
            scenario = assertion.scenario
            kind = None
            _print_scenario(scenario)
        if assertion.kind != kind:
            kind = assertion.kind
            _print_kind(kind)
        outcome = await run_assertion(server, assertion)
        _print_outcome(outcome)
        yield outcome


def _print_scenario(name: str) -> None:
    """Print the heading of a scenario."""
    say()
    say_line(name, style="bold")


def _print_kind(kind: str) -> None:
    """Print the heading of a scenario's checks, entity filters or subject filters."""
    say_line(f"  {kind}:", style="dim")


def _print_outcome(outcome: AssertionResult) -> None:
    """Print the result of one assertion, with the expected and the actual answer if it failed."""
    if outcome.result is Result.PASSED:
        say_line(f"    success: {outcome.assertion.title} ({answer_text(outcome.assertion.expected)})", style="green")
    elif outcome.result is Result.NOT_CHECKED:
        say_line(f"    not checked: {outcome.assertion.title} ({outcome.error})", style="yellow")
    else:
        say_line(f"    fail: {outcome.assertion.title}", style="red")
        for line in _difference(outcome):
            say_line(f"      {line}")


def print_summary(source: str, outcomes: Sequence[AssertionResult]) -> None:
    """Print each assertion that did not pass with its line, then SUCCESS or FAILED with the counts."""
    counts = Counter(outcome.result for outcome in outcomes)
    passed = counts[Result.PASSED]
    others = [outcome for outcome in outcomes if outcome.result is not Result.PASSED]
    if not others:
        say(f"\nSUCCESS: {passed} of {passed} assertions hold", style="bold green")
        return
    say("\nfails:", style="bold red")
    for outcome in others:
        asserted = outcome.assertion
        place = f"{source}:{asserted.line}"
        say_line(f"  {place}: {asserted.scenario}: {asserted.title} ({outcome.result.value})", style="red")
    unchecked = counts[Result.NOT_CHECKED]
    note = f", {unchecked} could not be checked by this version" if unchecked else ""
    say(f"\nFAILED: {passed} of {len(outcomes)} assertions hold{note}", style="bold red")


def _difference(outcome: AssertionResult) -> list[str]:
    expected = outcome.assertion.expected
    actual = outcome.actual
    if actual is None:
        return [f"expected: {answer_text(expected)}", f"error:    {outcome.error}"]
    lines = [f"expected: {answer_text(expected)}", f"actual:   {outcome.error or answer_text(actual)}"]
    if isinstance(expected, frozenset) and isinstance(actual, frozenset):
        lines += [f"missing:  {answer_text(expected - actual)}"] if expected - actual else []
        lines += [f"too many: {answer_text(actual - expected)}"] if actual - expected else []
    return lines
