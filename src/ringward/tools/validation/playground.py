"""Runs, in a child process, the validation files that a node sends (``api/rpc/playground.py``)."""

from __future__ import annotations

import asyncio
import json
import os
import re
import resource
import signal
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress

from ringward.api.rpc.inspect import fault_to_proto, faults_to_proto
from ringward.api.rpc.playground import LENGTH, READY, too_much
from ringward.model.check import Context
from ringward.model.errors import AuthzError, InvalidSchema
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.node.node import open_services
from ringward.node.settings import NodeSettings
from ringward.proto.ringward.v1 import playground_pb2 as pb
from ringward.tools.client.change_request import PatternChange
from ringward.tools.documents.documents import SourceDocument, UnusableFile
from ringward.tools.validation.admission import admit_data, file_warnings
from ringward.tools.validation.clients import InProcessClient
from ringward.tools.validation.explaining import explain_check
from ringward.tools.validation.file import (
    ChangeCase,
    ChangeResult,
    CheckCase,
    EntityFilterCase,
    EveryoneExcept,
    SubjectFilterCase,
    ValidationFile,
)
from ringward.tools.validation.reader import read_validation_file
from ringward.tools.validation.runner import (
    Answer,
    Assertion,
    AssertionResult,
    Result,
    answer_text,
    assertions_of,
    check_request,
    load,
    run_assertion,
)

MAX_ASSERTIONS = 2_000

_MAX_MEMORY_BYTES = 256 << 20
_MAX_LISTED = 100
_MAX_TEXT_LENGTH = 500
_MAX_RESPONSE_BYTES = 2 << 20
_NICENESS = 10
_PLACE = "file"


def main(time_limit_s: float) -> None:
    """Answer the requests on the socket that is standard input.

    The process is killed if one takes longer than the time limit.
    """
    os.nice(_NICENESS)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with suppress(ValueError, OSError):  # the limit is lower already, or the system has none
        resource.setrlimit(resource.RLIMIT_DATA, (_MAX_MEMORY_BYTES, _MAX_MEMORY_BYTES))
    with (
        socket.socket(fileno=0) as connection,
        connection.makefile("rb") as requests,
        suppress(MemoryError, ConnectionError),
    ):
        while connection.send(READY):
            length = requests.read(LENGTH.size)
            if not length:
                break
            request = pb.PlaygroundRequest.FromString(requests.read(*LENGTH.unpack(length)))
            # SIGALRM has no handler, so it ends the process even inside a parser or rule that cannot be interrupted.
            signal.setitimer(signal.ITIMER_REAL, time_limit_s)
            response = asyncio.run(run_file(request)).SerializeToString()
            signal.setitimer(signal.ITIMER_REAL, 0)
            connection.sendall(LENGTH.pack(len(response)) + response)


async def run_file(request: pb.PlaygroundRequest) -> pb.PlaygroundResponse:
    """Run a file, and return its results or its errors."""
    try:
        return await _run(request)
    except InvalidSchema as error:
        return pb.PlaygroundResponse(fault=fault_to_proto(error), faults=faults_to_proto(error))
    except AuthzError as error:
        problems = error.problems if isinstance(error, UnusableFile) else [str(error)]
        return pb.PlaygroundResponse(problems=map(_remark, problems[:_MAX_LISTED]))


async def _run(request: pb.PlaygroundRequest) -> pb.PlaygroundResponse:
    file = read_validation_file(SourceDocument(_PLACE, request.file), is_self_contained=True)
    schema = admit_data(file)
    assertions = assertions_of(file)
    if len(assertions) > MAX_ASSERTIONS:
        raise too_much(f"has {len(assertions)} assertions, more than {MAX_ASSERTIONS}")
    response = pb.PlaygroundResponse(
        warnings=map(_remark, [*file.warnings, *file_warnings(file, schema)][:_MAX_LISTED])
    )
    async with open_services(NodeSettings()) as services:
        server = InProcessClient(services)
        loaded = await load(server, file)
        results = [await run_assertion(server, assertion) for assertion in assertions]
    response.assertions.extend(map(_result_to_proto, results))
    if 0 < request.explain <= len(results):
        assertion = assertions[request.explain - 1]
        ids = response.assertions[request.explain - 1].ids
        chosen_id = request.explain_id or next(iter(ids), "")
        if case := _as_check(assertion, chosen_id):
            changes = _applied_changes(results, assertion.tenant)
            data = loaded[assertion.tenant]
            response.explained.CopyFrom(
                await _explain(data.file, case, permission=assertion.permission, at=data.at, changes=changes)
            )
    if response.ByteSize() > _MAX_RESPONSE_BYTES:
        raise too_much(f"has more than {_MAX_RESPONSE_BYTES} bytes of results")
    return response


def _remark(text: str) -> pb.FileRemark:
    found = re.match(rf"{_PLACE}:(\d*):? ", text)
    line, message = (int(found[1] or 0), text[found.end() :]) if found else (0, text)
    return pb.FileRemark(line=line, message=_shortened(message))


def _result_to_proto(outcome: AssertionResult) -> pb.CheckedAssertion:
    assertion = outcome.assertion
    expected = _ids_in(assertion.expected)
    actual = _ids_in(outcome.actual)
    actual_text = outcome.error
    if not actual_text and outcome.actual is not None:
        actual_text = answer_text(outcome.actual)
    return pb.CheckedAssertion(
        scenario=_shortened(assertion.scenario),
        kind=assertion.kind,
        title=_shortened(assertion.title),
        line=assertion.line,
        passed=outcome.result is Result.PASSED,
        expected=_shortened(answer_text(assertion.expected)),
        actual=_shortened(actual_text),
        ids=[*sorted(expected ^ actual), *sorted(expected & actual)][:_MAX_LISTED],
        context="" if isinstance(assertion.case, ChangeCase) else _shortened(_context_text(assertion.case.context)),
    )


def _context_text(context: Context) -> str:
    # A whole number that is a float is shown without its fraction: 5, not 5.0.
    data = (f"{key}: {json.dumps(value, ensure_ascii=False)}".removesuffix(".0") for key, value in context.data.items())
    return ", ".join([*map(str, (*context.tuples, *context.attributes)), *data])


def _ids_in(answer: Answer | None) -> frozenset[str]:
    if isinstance(answer, EveryoneExcept):
        return answer.ids
    return answer if isinstance(answer, frozenset) else frozenset()


def _shortened(text: str) -> str:
    return text if len(text) <= _MAX_TEXT_LENGTH else f"{text[:_MAX_TEXT_LENGTH]}…"


def _as_check(assertion: Assertion, chosen: str) -> CheckCase | None:
    """Return the check of an assertion; for a lookup, the check that decides whether it lists the chosen id."""
    match case := assertion.case:
        case CheckCase():
            return case
        case EntityFilterCase() if chosen:
            # A lookup checks its entities with one more level of depth than its request has.
            return CheckCase(EntityRef(case.entity_type, chosen), case.subject, {}, case.depth + 1, case.context)
        case SubjectFilterCase(subject_reference=(kind, relation)) if chosen:
            return CheckCase(case.entity, SubjectRef(kind, chosen, relation), {}, case.depth, case.context)
        case _:
            return None


def _applied_changes(results: Sequence[AssertionResult], tenant: str) -> Sequence[PatternChange]:
    applied = (one.assertion for one in results if one.actual is ChangeResult.APPLIED)
    return [one.case.change for one in applied if one.tenant == tenant and isinstance(one.case, ChangeCase)]


async def _explain(
    file: ValidationFile, case: CheckCase, *, permission: str, at: float, changes: Sequence[PatternChange]
) -> pb.ExplainedAssertion:
    found = pb.ExplainedAssertion(subject=str(case.subject), permission=permission, entity=str(case.entity))
    try:
        found.MergeFrom(await explain_check(file, check_request(case, permission), at=at, changes=changes))
    except (AuthzError, OverflowError, ValueError) as error:  # a number or a time may be out of range
        found.error = str(error)
    return found


if __name__ == "__main__":
    main(float(sys.argv[1]))
