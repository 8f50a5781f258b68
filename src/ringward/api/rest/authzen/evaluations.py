"""Answers AuthZEN evaluations, single and in batches, through the handlers of Check and BulkCheck."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from time import perf_counter
from typing import NamedTuple

from ringward.api.checks.check_handler import CheckHandler
from ringward.api.headers import note_reason
from ringward.api.observation.traces import describe
from ringward.api.rest.authzen.exchange import DENIED, Unanswerable, with_reason
from ringward.api.rest.authzen.reader import (
    DEPTH,
    EVALUATION_MEMBERS,
    PARTS,
    JsonObject,
    check_item_spelling,
    check_of,
    check_spelling,
    context_of,
    expect,
    fields_of,
    optional,
    question_of,
    warn_of_unknown,
)
from ringward.cluster.invoker.results import CheckResults
from ringward.model.check import CheckRequest, Context, Question, Verdict
from ringward.model.errors import AuthzError, InvalidRequest, NotFound
from ringward.model.turns import as_check, give_way
from ringward.telemetry.spans import current_span

MAX_ITEMS = 1_000
MAX_INHERITED_BYTES = 4 * 2**20
"""The limit on a batch's default data, counted once for each distinct context that it is copied into."""

_ITEMS_PER_CHECK = 100  # as in BulkCheck
_MEMBERS = (*PARTS, "context")
_BATCH_MEMBERS = EVALUATION_MEMBERS | {"evaluations", "options"}
_ALLOWED = Verdict.ALLOWED  # members of an enum are slow to look up
_TRUE = b'{"decision":true}'
_FALSE = b'{"decision":false}'
_STOPS_AT = {"execute_all": None, "deny_on_first_deny": False, "permit_on_first_permit": True}


class EvaluationBatch(NamedTuple):
    """A parsed batch of evaluations.

    Attributes:
        steps: The items in order: one request for neighbours with equal context, or the error of an invalid name or id.
        stops_at: The decision after which no item is evaluated; None to evaluate all.
    """

    tenant: str
    steps: Sequence[CheckRequest | AuthzError]
    stops_at: bool | None


class EvaluationHandler(CheckHandler):
    """The handler of Check, encoding its result as an AuthZEN decision."""

    def encode(self, results: CheckResults) -> bytes:
        """Return the JSON of the decision.

        Raises Unanswerable for an unknown type or action, and any other error as it is.
        """
        (answer,) = results.answers
        if isinstance(answer.outcome, NotFound):
            raise Unanswerable(answer.outcome, DENIED)
        if results.reasons:
            note_reason(results.reasons[0])
        return _TRUE if answer.verdict() is _ALLOWED else _FALSE


class AuthzenEvaluator:
    """Answers evaluations for calls that have a task.

    Args:
        check: The handler of Check.
        bulk_check: The handler of BulkCheck.
    """

    def __init__(self, check: CheckHandler, bulk_check: CheckHandler) -> None:
        self.single = EvaluationHandler(
            check.form, batches=check.batches, pipeline=check.pipeline, recorder=check.recorder
        )
        self._bulk = bulk_check

    async def answer(self, request: CheckRequest | EvaluationBatch) -> bytes:
        """Return the JSON of the response.

        Raises the errors that affect all items, such as an outage or a tenant without a schema.
        """
        if (span := current_span()) is not None:
            describe(span, request)
        began_s = perf_counter()
        if isinstance(request, CheckRequest):
            return self.single.encode(await self.single.results(request, began_s))
        if self._bulk.slow is not None:
            # All steps at once, since the call may end before it reaches some.
            for step in request.steps:
                if isinstance(step, CheckRequest):
                    self._bulk.note_asked(step)
        # Wait for one head read, which then serves all steps.
        arrived = await self.single.batches.run(request.tenant, lambda arrived: arrived)
        decisions: list[bytes] = []
        for step in request.steps:
            if isinstance(step, AuthzError):
                self._bulk.count_invalid_item(step)
                decisions.append(with_reason(DENIED, step))
            else:
                with as_check(request.tenant):
                    await give_way()
                results = await self._bulk.results(step, began_s, arrived)
                self._bulk.count_items(results)
                decisions += (_decision(answer.outcome) for answer in results.answers)
            # If the batch may stop, each step has one item, so only the last decision needs testing.
            if (decisions[-1] == _TRUE) is request.stops_at:
                break
            await asyncio.sleep(0)
        return b'{"evaluations":[%b]}' % b",".join(decisions)


def batch_of(request: JsonObject, tenant: str) -> CheckRequest | EvaluationBatch:
    """Parse a batch, or a single check if it has no items.

    Raises InvalidRequest, and Unanswerable for a single check.
    """
    items = optional(request.get("evaluations"), list, "evaluations")
    stops_at = _stops_at(request)
    if not items:
        return check_of(request, tenant, _BATCH_MEMBERS)
    if len(items) > MAX_ITEMS:
        raise InvalidRequest(f"evaluations has {len(items)} items; at most {MAX_ITEMS} are accepted")
    # A batch that may stop checks its items one by one, so that the decision log has only what was answered.
    longest = _ITEMS_PER_CHECK if stops_at is None else 1
    steps: list[CheckRequest | AuthzError] = []
    for item in _read_items(request, items):
        if isinstance(item, AuthzError):
            steps.append(item)
            continue
        question, context = item
        last = steps[-1] if steps else None
        if isinstance(last, CheckRequest) and len(last.questions) < longest and last.context.digest == context.digest:
            steps[-1] = last.with_questions(*last.questions, question)
        else:
            steps.append(CheckRequest(tenant, (question,), DEPTH, context=context))
    return EvaluationBatch(tenant, steps, stops_at)


def _stops_at(request: JsonObject) -> bool | None:
    place = "options.evaluations_semantic"
    options = optional(request.get("options"), dict, "options")
    warn_of_unknown(options, ("evaluations_semantic",), "options.")
    given = options.get("evaluations_semantic")
    if given is None:
        return None
    with suppress(KeyError):
        return _STOPS_AT[expect(given, str, place)]
    raise InvalidRequest(f"{place} must be one of {', '.join(_STOPS_AT)}, got {given[:100]!a}")


def _read_items(request: JsonObject, items: Sequence[object]) -> Iterator[tuple[Question, Context] | AuthzError]:
    """Yield the question and context of each item, with the defaults filled in, or the error of its name or id.

    Items that inherit all their data share one context. Raises InvalidRequest for a malformed item.
    """
    check_spelling(request, _BATCH_MEMBERS)
    defaults = _members(request)
    for name, value in defaults.items():
        expect(value, dict, name)
    contexts = {_sources(defaults): context_of(defaults)}
    inherited_bytes = len(json.dumps(contexts[_sources(defaults)].data))
    copies = 0
    for number, item in enumerate(items):
        own = expect(item, dict, f"evaluations[{number}]")
        whole = {**defaults, **_members(own)}
        if copies * inherited_bytes > MAX_INHERITED_BYTES:
            raise InvalidRequest(
                f"evaluations copies {inherited_bytes} bytes of default context and properties into too many items; "
                f"at most {MAX_INHERITED_BYTES} bytes in all are accepted"
            )
        try:
            check_item_spelling(own)
            fields = fields_of(whole)
            sources = _sources(whole)
            if sources not in contexts:
                copies += 1
                contexts[sources] = context_of(whole)
            question = question_of(fields)
        except Unanswerable as error:
            yield error.reason
        except InvalidRequest as error:
            raise InvalidRequest(f"evaluations[{number}]: {error}") from None
        else:
            yield question, contexts[sources]


def _members(request: JsonObject) -> JsonObject:
    return {name: request[name] for name in _MEMBERS if request.get(name) is not None}


def _sources(request: JsonObject) -> tuple[int, ...]:
    """Return the ids of the objects that make up a request's context; they are valid while the request lives."""
    return id(request.get("context")), *(id(request.get(part, {}).get("properties")) for part in PARTS)


def _decision(outcome: Verdict | AuthzError) -> bytes:
    if isinstance(outcome, AuthzError):
        return with_reason(DENIED, outcome)
    return _TRUE if outcome is _ALLOWED else _FALSE
