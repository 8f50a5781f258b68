"""Encodes a check as a record: the JSON form of ``ringward.v1.Decision``, on one line.

Records are formatted by hand and in parts. Most of a record is the same whenever a cached check is repeated, and that
part is cached too. So a record costs some microseconds the first time, and a fraction of that later.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from functools import lru_cache
from itertools import count
from json.encoder import encode_basestring_ascii as quoted
from time import perf_counter, time_ns
from typing import Any

from google.protobuf import json_format

from ringward.api.errors import code_of, explanation_of, shorten
from ringward.cluster.invoker.results import CheckResults
from ringward.convert import context_to_proto
from ringward.decision_log.context_mask import apply_masks
from ringward.decision_log.search import RESULT_NAMES
from ringward.engine.decisions import Reason
from ringward.model.caller import Caller
from ringward.model.check import NO_CONTEXT, CheckRequest, Context, Verdict
from ringward.model.current_call import NO_HEADERS, REQUEST_ID, CallHeaders, current_call, usable_id
from ringward.model.decision_log import id_prefix
from ringward.model.errors import AuthzError, RuleFailed
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.telemetry.sampling import TraceParent
from ringward.telemetry.spans import current_span

_MAX_AGENT = 200
_MAX_CONTEXT_CHARACTERS = 16 * 1024
_MAX_CONTEXTUAL = 100
_MAX_CACHED = 4_096  # about 1 kB each
_MAX_CACHED_CHARACTERS = 2_000
_MASKED = ',"masked":true'
_MASKED_FAILURE = RuleFailed("failed to evaluate expression: details omitted, as they may quote masked context data")


class DecisionEncoder:
    """Encodes the records of one node.

    Args:
        node: The name of this node.
        mark: The mark of the database, for snap tokens.
    """

    def __init__(self, node: str, mark: int) -> None:
        self._node = quoted(node)
        self._mark = mark
        self._process = secrets.token_hex(3)
        self._numbers = count(1)
        self._token = lru_cache(16)(self._encoded_token)
        self._known: dict[int, _CachedAnswerText] = {}
        # The current second, and the prefixes of the id and the time that all its records share.
        self._second = self._begin = self._time = ""

    def record(self, answer: str, rest: str, began_s: float) -> str:
        """Return the whole record of a check that was just answered.

        Args:
            answer: The result of ``answer`` or ``cached_answer``.
            rest: The fields that describe the call, followed by the result of ``context_text``.
            began_s: When the check began, by ``perf_counter``.
        """
        now = str(time_ns())
        # The last nine digits are nanoseconds. The date is formatted only once a second.
        if now[:-9] != self._second:
            self._second = now[:-9]
            self._begin = f'{{"id":"{id_prefix(int(self._second))}{self._process}'
            self._time = f'","time":"{datetime.fromtimestamp(int(self._second), UTC):%Y-%m-%dT%H:%M:%S}.'
        duration_us = int((perf_counter() - began_s) * 1e6)
        # The parts are: {"id":"…","time":"…" + ,"node":…,"cost":{…"duration_us": + 42} + ,"caller":… + }
        return f'{self._begin}{next(self._numbers)}{self._time}{now[-9:-3]}Z"{answer}{duration_us}}}{rest}}}'

    def cached_answer(self, request: CheckRequest, results: CheckResults, rate: float) -> str:
        """Return the text of ``answer`` for a single question that the cache answered, and cache that text."""
        # An entry keeps its request alive, so no other object can have that id.
        known = self._known.get(id(request))
        if known is None or not known.is_of(request, results):
            text = self.answer("Check", request, 0, results, rate)
            # An entry holds the request and the text, so caching large ones would leave its size unbounded.
            if request.context is not NO_CONTEXT or len(text) > _MAX_CACHED_CHARACTERS:
                return text
            if len(self._known) >= _MAX_CACHED:
                self._known.clear()
            known = self._known[id(request)] = _CachedAnswerText(request, results, text)
        return known.text

    def answer(
        self,
        method: str,
        request: CheckRequest,
        number: int,
        results: CheckResults | AuthzError | str,
        rate: float,
        *,
        is_masked: bool = False,
    ) -> str:
        """Return the part of a record that is the same whenever a question gets the same answer.

        It ends with the key of the duration, whose value ``record`` appends.

        Args:
            method: The name of the RPC, such as ``Check``.
            number: The index of the question in the request.
            results: The answers, or why there are none; see ``failure_of``.
            rate: The share of such checks that is recorded; 0 if this one was not sampled.
            is_masked: Whether a part of the context is left out of the record.
        """
        question = request.questions[number]
        text = (
            f',"node":{self._node},"tenant_id":{quoted(request.tenant)},"method":"{method}"'
            f',"entity":{quoted(str(question.entity))},"permission":{quoted(question.permission)}'
            f',"subject":{quoted(str(question.subject))}'
        )
        if question.arguments:
            text += f',"arguments":{_list_text(question.arguments)}'
        version = request.schema_version
        cost = ""
        if isinstance(results, AuthzError | str):
            text += _outcome_text(results, is_masked=is_masked)
        else:
            answer = results.answers[number]
            version = results.state.schema_version
            text += _outcome_text(answer.outcome, is_masked=is_masked)
            if reason := results.reason(number):
                text += f',"evidence":{_list_text(reason)}'
            if results.cached and results.cached[number]:
                text += ',"cached":true'
            elif results.tally:
                cost = f'"rounds":{results.tally.rounds},"entities_read":{results.tally.entities_read},'
            text += f',"snap_token":"{self._token(results.state.snapshot)}"'
            cost += f'"check_count":{answer.check_count},'
        return (
            f'{text},"schema_version":{quoted(version)},"depth":{request.depth},"sampling_rate":{rate}'
            f',"cost":{{{cost}"duration_us":'
        )

    def _encoded_token(self, snapshot: Snapshot) -> str:
        return encode_snap_token(snapshot, self._mark)


class _CachedAnswerText:
    """The cached text of an answer, with the objects that it was encoded from.

    They are compared by identity, since a repeated check shares them.
    """

    __slots__ = ("_answer", "_reason", "_request", "_snapshot", "text")

    def __init__(self, request: CheckRequest, results: CheckResults, text: str) -> None:
        self._request = request
        self._answer = results.answers[0]
        self._reason = results.reason()
        self._snapshot = results.state.snapshot
        self.text = text

    def is_of(self, request: CheckRequest, results: CheckResults) -> bool:
        """Return whether the text also describes these results.

        The schema version is not compared: another one would come with another snapshot.
        """
        return (
            self._request is request
            and self._snapshot is results.state.snapshot
            and self._answer is results.answers[0]
            and self._reason is results.reason()
        )


def current_call_text() -> str:
    """Return the fields of a record that describe the current call."""
    call = current_call()
    span = current_span()
    trace_id = span.trace_id if span else ""
    return call_text(call.headers or NO_HEADERS, call.caller, request_id=call.request_id, trace_id=trace_id)


def call_text(call: CallHeaders, caller: Caller, *, request_id: str = "", trace_id: str = "") -> str:
    """Return the fields of a record that describe a call.

    An id that is not given is taken from the call's headers.
    """
    header = call.header
    text = _caller_text(caller.name, getattr(call, "peer", ""), (header("user-agent") or "")[:_MAX_AGENT])
    if not request_id:
        request_id = usable_id(header(REQUEST_ID))
    if request_id:
        text += f',"request_id":{quoted(request_id)}'
    if not trace_id:
        trace_id = _trace_id(header("traceparent"))
    if trace_id:
        text += f',"trace_id":"{trace_id}"'
    return text


def failure_of(code: str, error: Exception | None) -> AuthzError | str:
    """Return the error to record for a call that ended with this status, before its checks were answered."""
    if isinstance(error, AuthzError):
        return error
    # The text of an unexpected exception may quote anything.
    reason = "the caller left, or its deadline passed" if code == "CANCELLED" else "the call ended without an answer"
    return f"{code}: {reason}"


def context_text(context: Context, mask: Sequence[str]) -> str:
    """Return the fields of a record that hold the context.

    They come last in the record, so that nothing in them is mistaken for another field. A context that is too long is
    left out as a whole.

    Args:
        mask: Paths of the data to leave out, such as ``user.email``; ``*`` for all.
    """
    data, matched = apply_masks(context.data, mask)
    if len(context.tuples) + len(context.attributes) > _MAX_CONTEXTUAL or _is_long(data):
        return _MASKED
    message = context_to_proto(Context(context.tuples, context.attributes, data))
    try:
        written = json_format.MessageToDict(message, preserving_proto_field_name=True)
    except json_format.SerializeToJsonError:  # NaN or infinity, which JSON cannot represent
        return _MASKED
    text = json.dumps(written, separators=(",", ":"))
    if len(text) > _MAX_CONTEXT_CHARACTERS:
        return _MASKED
    masked = f'{_MASKED},"masked_fields":{_list_text(matched)}' if matched else ""
    return f'{masked},"context":{text}' if written else masked


def is_masked_text(text: str) -> bool:
    """Return whether a result of ``context_text`` leaves something out."""
    return text.startswith(_MASKED)


@lru_cache(1_000)
def _caller_text(name: str, address: str, agent: str) -> str:
    known = {"key_id": name, "address": address, "agent": agent}
    return f',"caller":{json.dumps({key: value for key, value in known.items() if value}, separators=(",", ":"))}'


def _trace_id(traceparent: str | None) -> str:
    """Return the trace id of a ``traceparent`` header, sampled or not; empty if there is none."""
    parent = TraceParent.parse(traceparent) if traceparent else None
    return parent.trace_id if parent else ""


def _is_long(data: Mapping[str, Any]) -> bool:
    """Return whether the data is certainly too long as text, and stop counting as soon as it is."""
    characters = 0
    values: list[Any] = [data]
    while values and characters <= _MAX_CONTEXT_CHARACTERS:
        value = values.pop()
        if isinstance(value, str):
            characters += len(value)
        elif isinstance(value, Mapping):
            characters += sum(map(len, value)) + len(value)
            values += value.values()
        elif isinstance(value, Sequence):
            characters += len(value)
            values += value
    return characters > _MAX_CONTEXT_CHARACTERS


def _outcome_text(outcome: Verdict | AuthzError | str, *, is_masked: bool) -> str:
    """Return the field for a verdict, or for an error with the code and message that clients get."""
    if isinstance(outcome, Verdict):
        return f',"can":"{RESULT_NAMES[outcome]}"'
    if isinstance(outcome, str):
        return f',"error":{quoted(outcome)}'
    if is_masked and isinstance(outcome, RuleFailed):
        # A rule's error may quote parts of a masked value, or values derived from it, so it cannot be redacted.
        outcome = _MASKED_FAILURE
    code = outcome.code.wire_name if outcome.code else code_of(outcome).name
    return f',"error":{quoted(f"{code}: {shorten(explanation_of(outcome))}")}'


def _list_text(texts: Sequence[str] | Reason) -> str:
    return f"[{','.join(map(quoted, texts))}]"
