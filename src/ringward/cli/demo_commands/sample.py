"""Loads the sample data into a server and shows the first answers."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import Path

from google.protobuf import json_format

from ringward.cli.terminal import say
from ringward.model.errors import Unavailable
from ringward.schema.rules.cel_library import HAS_CEL, NO_CEL
from ringward.tools.documents.documents import read_document
from ringward.tools.validation.clients import CHECK, ServiceClient
from ringward.tools.validation.file import CheckCase, ValidationFile
from ringward.tools.validation.reader import read_validation_file
from ringward.tools.validation.runner import Assertion, Result, assertions_of, check_request, load, run_assertion

_EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
if not _EXAMPLES.is_dir():  # a checkout without symbolic links
    _EXAMPLES = _EXAMPLES.parents[2] / "examples"
_SAMPLE = _EXAMPLES.resolve() / "drive.yaml"
_SHOWN = 4  # questions of the sample: enough to see both answers


def read_sample() -> ValidationFile:
    """Return the sample, without its rule if the CEL library is missing.

    Raises:
        UnusableFile: The sample cannot be read.
    """
    file = read_validation_file(read_document(str(_SAMPLE)))
    return file if HAS_CEL else _without_rule(file)


async def demonstrate(server: ServiceClient, file: ValidationFile, *, address: str) -> None:
    """Load the sample into a server and show some answers.

    Args:
        address: The server's address, for the example command that is printed.

    Raises:
        Unavailable: An answer differs from what the sample asserts.
    """
    await load(server, file)
    say(f"\nloaded {_SAMPLE.name}: {len(file.relationships)} relationships, {len(file.attributes)} attributes")
    assertions = assertions_of(file)
    outcomes = [await run_assertion(server, assertion) for assertion in assertions]
    wrong = [outcome for outcome in outcomes if outcome.result is not Result.PASSED]
    if wrong:
        raise Unavailable(
            f"{len(wrong)} sample questions are not answered as expected; see ringward validate {_SAMPLE}"
        )
    for outcome in outcomes[:_SHOWN]:
        say(f"  {outcome.assertion.title}?  {'allowed' if outcome.actual else 'denied'}", style="green")
    say(f"all {len(outcomes)} sample questions are answered as expected")
    say("\nAsk it yourself:", style="bold")
    say(_ask_command(assertions[0], address))
    if HAS_CEL:
        say(f"Read the sample, change it, and test it: ringward validate {_SAMPLE}")
    else:
        say(f"The sample's rule was left out: {NO_CEL}", style="yellow")


def _without_rule(file: ValidationFile) -> ValidationFile:
    """Drop the permission ``print`` and its rule, which end the schema, and the scenarios that ask for it."""
    schema = file.schema.partition("// printing")[0].rstrip() + "\n}\n"
    scenarios = (each for each in file.scenarios if all("print" not in case.assertions for case in each.cases))
    return replace(file, schema=schema, scenarios=tuple(scenarios))


def _ask_command(assertion: Assertion, address: str) -> str:
    """Return the assertion's question as a grpcurl command."""
    if not isinstance(assertion.case, CheckCase):
        raise TypeError("the sample begins with a check")
    request = check_request(assertion.case, assertion.permission)
    body = json_format.MessageToJson(request, preserving_proto_field_name=True, indent=None)
    return f"  grpcurl -plaintext -d {shlex.quote(body)} {address} {CHECK.removeprefix('/')}"
