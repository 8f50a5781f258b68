"""Handles the Permission, Checks and Lookup services: checks, expansions and lookups."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from math import inf
from time import perf_counter
from typing import TYPE_CHECKING, Any

from ringward.api.checks.batches import CheckBatches
from ringward.api.checks.check_handler import BulkCheckHandler, CheckHandler, CheckRecorder, DecideHandler
from ringward.api.headers import note_state
from ringward.api.ignored_input import warn_ignored
from ringward.api.rpc.pages import MAX_ITEMS, MAX_RESPONSE_BYTES, cursor_of, page_of, tokens_of
from ringward.api.rpc.reads import ReadHandler, state_request
from ringward.api.services import parsed_off_loop, takes
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.results import CheckResults, ReadResult
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import StateRequest, TokenUse
from ringward.cluster.peers.forwarding import Forwarder
from ringward.convert import (
    RESULTS,
    VERDICTS,
    arguments_from_proto,
    context_from_proto,
    entity_from_proto,
    expansion_to_proto,
    subject_from_proto,
)
from ringward.engine.lookup.filters import ADVICE
from ringward.model.check import NO_CONTEXT, CheckAnswer, CheckRequest, PermissionsRequest, Question
from ringward.model.conditions import Condition
from ringward.model.current_call import EXACT, current_call
from ringward.model.decision_log import AskedChecks
from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, LimitExceeded
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, FilterRequest, PageOf, SubjectsRequest
from ringward.model.turns import as_check, give_way
from ringward.proto.base.v1.service_pb2 import (
    PermissionBulkCheckRequest,
    PermissionCheckRequest,
    PermissionExpandRequest,
    PermissionExpandResponse,
    PermissionLookupEntityRequest,
    PermissionLookupEntityResponse,
    PermissionLookupEntityStreamResponse,
    PermissionLookupSubjectRequest,
    PermissionLookupSubjectResponse,
    PermissionSubjectPermissionRequest,
    PermissionSubjectPermissionResponse,
)
from ringward.proto.dispatch.v1 import dispatch_pb2 as dispatch
from ringward.proto.ringward.v1 import lookup_pb2
from ringward.proto.ringward.v1.lookup_pb2 import LookupSubjectsResponse
from ringward.telemetry.call_metrics import BulkCounts

if TYPE_CHECKING:
    from ringward.proto.ringward.v1.insight_pb2 import ExplainRequest

_Stream = tuple[tuple[str, str] | None, AsyncGenerator[tuple[str, str]]]  # the first id and token, and the others
AnsweredChecks = tuple[CheckRequest, CheckResults]
"""Checks, and their results."""
DEFAULT_PAGE_SIZE = 1000  # of lookups

_FILTER_ITEMS = 10
"""A bulk check with this many items of one subject, permission and entity type has no depth limit.

Such a call filters a list, and an item that ran out of depth would read as DENIED.
"""
_ANY_DEPTH = 2**31 - 1
_VALUES_PER_SLICE = 2_000


def check_request_of(request: PermissionCheckRequest | ExplainRequest) -> CheckRequest:
    """Convert the request of a Check, or another that has the same fields."""
    question = Question(
        entity_from_proto(request.entity),
        request.permission,
        subject_from_proto(request.subject),
        arguments_from_proto(request.arguments),
    )
    return _request_of(request, (question,))


def _bulk_request(request: PermissionBulkCheckRequest) -> CheckRequest:
    arguments = arguments_from_proto(request.arguments)
    questions = tuple(
        Question(entity_from_proto(item.entity), item.permission, subject_from_proto(item.subject), arguments)
        for item in request.items
    )
    checks = _request_of(request, questions)
    alike = Counter([(question.subject, question.entity.type, question.permission) for question in questions])
    return replace(checks, depth=_ANY_DEPTH) if max(alike.values(), default=0) >= _FILTER_ITEMS else checks


def permissions_request_of(request: PermissionSubjectPermissionRequest) -> PermissionsRequest:
    """Convert the request of a SubjectPermission."""
    metadata = request.metadata
    return PermissionsRequest(
        tenant=request.tenant_id,
        entity=entity_from_proto(request.entity),
        subject=subject_from_proto(request.subject),
        depth=metadata.depth,
        with_relations=not metadata.only_permission,
        snap_token=metadata.snap_token,
        schema_version=metadata.schema_version,
        context=context_from_proto(request.context),
    )


def _expansion_request(request: PermissionExpandRequest) -> ExpandRequest:
    if request.arguments:
        _warn_of_arguments(request)
    return ExpandRequest(
        tenant=request.tenant_id,
        entity=entity_from_proto(request.entity),
        permission=request.permission,
        snap_token=request.metadata.snap_token,
        schema_version=request.metadata.schema_version,
        context=context_from_proto(request.context),
        depth=request.metadata.depth,
    )


def _entities_request(request: PermissionLookupEntityRequest) -> PageOf[EntitiesRequest]:
    cursor = cursor_of(request.continuous_token, request.metadata)
    wanted = EntitiesRequest(
        tenant=request.tenant_id,
        entity_type=request.entity_type,
        permission=request.permission,
        subject=subject_from_proto(request.subject),
        depth=request.metadata.depth,
        scope={kind: frozenset(ids.data) for kind, ids in request.scope.items()},
        beyond=cursor.beyond,
        snap_token=cursor.snap_token,
        schema_version=request.metadata.schema_version,
        page_version=cursor.page_version,
        context=context_from_proto(request.context),
    )
    return PageOf(wanted, request.page_size or DEFAULT_PAGE_SIZE)


def _filter_request(request: lookup_pb2.FilterRequest) -> FilterRequest:
    return FilterRequest(
        tenant=request.tenant_id,
        entity_type=request.entity_type,
        permission=request.permission,
        subject=subject_from_proto(request.subject),
        depth=request.metadata.depth,
        snap_token=request.metadata.snap_token,
        schema_version=request.metadata.schema_version,
        context=context_from_proto(request.context),
        columns=tuple(dict.fromkeys(request.columns)),
    )


def _subjects_request(request: PermissionLookupSubjectRequest) -> PageOf[SubjectsRequest]:
    if request.arguments:
        _warn_of_arguments(request)
    cursor = cursor_of(request.continuous_token, request.metadata)
    wanted = SubjectsRequest(
        tenant=request.tenant_id,
        entity=entity_from_proto(request.entity),
        permission=request.permission,
        subject_type=request.subject_reference.type,
        subject_relation=request.subject_reference.relation,
        beyond=cursor.beyond,
        snap_token=cursor.snap_token,
        schema_version=request.metadata.schema_version,
        page_version=cursor.page_version,
        context=context_from_proto(request.context),
    )
    return PageOf(wanted, request.page_size or DEFAULT_PAGE_SIZE)


def _warn_of_arguments(request: PermissionExpandRequest | PermissionLookupSubjectRequest) -> None:
    hint = "only checks take arguments; pass values for rules in context.data"
    warn_ignored(request.DESCRIPTOR.name, "the field", hint, name="arguments")


class PermissionService:
    """The handlers of the Permission service, which answer through the invoker.

    Args:
        recorder: The decision log, if there is one.
        forwarder: Forwards lookups and expansions, in a cluster.
        bulks: See ``CheckHandler``.
    """

    def __init__(
        self,
        invoker: Invoker,
        recorder: CheckRecorder | None = None,
        forwarder: Forwarder | None = None,
        bulks: BulkCounts | None = None,
    ) -> None:
        self._invoker = invoker
        batches = CheckBatches(invoker.resolver, invoker.tenants.pacer)
        self.check = CheckHandler(check_request_of, batches=batches, pipeline=invoker, recorder=recorder)
        self.bulk_check = BulkCheckHandler(
            _bulk_request, batches=batches, pipeline=invoker, recorder=recorder, bulks=bulks
        )
        self.decide = DecideHandler(_bulk_request, batches=batches, pipeline=invoker, recorder=recorder, bulks=bulks)
        read = partial(ReadHandler[Any, Any], invoker, forwarder)
        self.expand = read(dispatch.METHOD_EXPAND, _expansion_request, self._expand, PermissionExpandResponse)
        self.lookup_entity = read(
            dispatch.METHOD_LOOKUP_ENTITY, _entities_request, self._entities, PermissionLookupEntityResponse
        )
        self.entity_stream_part = read(
            dispatch.METHOD_LOOKUP_ENTITY_STREAM, _entities_request, self._stream_part, dispatch.EntityStream
        )
        self.all_permissions = read(
            dispatch.METHOD_SUBJECT_PERMISSION,
            permissions_request_of,
            self._all_permissions,
            PermissionSubjectPermissionResponse,
        )
        self.lookup_subject = read(
            dispatch.METHOD_LOOKUP_SUBJECT, _subjects_request, self._subjects, PermissionLookupSubjectResponse
        )

    @takes(permissions_request_of)
    async def subject_permission(self, request: PermissionsRequest) -> PermissionSubjectPermissionResponse:
        """Return the subject's result for each permission on the entity.

        The whole call fails if one of them cannot be decided.
        """
        return _permissions_response(*await self._recorded_permissions(request))

    async def lookup_entity_stream(
        self, request: PermissionLookupEntityRequest
    ) -> AsyncGenerator[PermissionLookupEntityStreamResponse]:
        """Yield the entities one by one, each as soon as it is known whether another follows.

        The last one has no token.
        """
        wanted, size = await parsed_off_loop(request, _entities_request, request.ByteSize())
        # While a peer has the tenant's data or the writer, and this node does not, fetch the stream from it in parts.
        begin = partial(self._invoker.rerouting, current_call().bound)
        while isinstance(answer := await begin(partial(self._begin_stream, wanted, size)), ReadResult):
            note_state(answer.state)
            part = answer.response
            for response in part.responses:
                yield response
            size -= len(part.responses)
            if not (size and part.responses):
                return
            token = part.responses[-1].continuous_token
            if not token:
                return
            wanted = replace(wanted, **cursor_of(token, request.metadata)._asdict())

        first, rest = answer
        async with aclosing(rest):
            if first is not None:
                yield PermissionLookupEntityStreamResponse(entity_id=first[0], continuous_token=first[1])
            async for entity_id, token in rest:
                yield PermissionLookupEntityStreamResponse(entity_id=entity_id, continuous_token=token)

    async def _begin_stream(self, wanted: EntitiesRequest, size: int) -> ReadResult[dispatch.EntityStream] | _Stream:
        """Return the next part of a stream from a peer, or else begin the rest of it on this node."""
        bound = current_call().bound
        arrived = await self._invoker.read_head(wanted.tenant, bound)
        if part := await self.entity_stream_part.ask_peers(PageOf(wanted, min(size, MAX_ITEMS)), arrived):
            return part

        async def begin(at: ResolvedRequest) -> _Stream:
            await give_way()
            found = tokens_of(await self._invoker.lookups.entities(wanted, at, about=size + 1), size)
            first = await anext(found, None)
            note_state(at.state)
            return first, found

        resolver = self._invoker.resolver
        return await resolver.answer_lookup(state_request(wanted, bound, advances=resolver.advances()), begin, arrived)

    async def _expand(self, request: ExpandRequest, at: ResolvedRequest) -> PermissionExpandResponse:
        """Return the tree that shows how a permission is derived."""
        return PermissionExpandResponse(tree=expansion_to_proto(await self._invoker.lookups.expand(request, at)))

    async def _entities(self, request: PageOf[EntitiesRequest], at: ResolvedRequest) -> PermissionLookupEntityResponse:
        """Return a page of the entities that the subject may act on."""
        size = min(request.size, MAX_ITEMS)
        page = await page_of(await self._invoker.lookups.entities(request.of, at, about=size + 1), size)
        return PermissionLookupEntityResponse(entity_ids=page.ids, continuous_token=page.next_token)

    async def _stream_part(self, request: PageOf[EntitiesRequest], at: ResolvedRequest) -> dispatch.EntityStream:
        """Return the responses of a stream in one message, for a peer."""
        part = dispatch.EntityStream()
        wanted, size = request
        async for entity_id, token in tokens_of(await self._invoker.lookups.entities(wanted, at, about=size + 1), size):
            part.responses.add(entity_id=entity_id, continuous_token=token)
        return part

    async def _subjects(self, request: PageOf[SubjectsRequest], at: ResolvedRequest) -> PermissionLookupSubjectResponse:
        """Return a page of the subjects who may act on the entity."""
        size = min(request.size, MAX_ITEMS)
        page = await page_of(await self._invoker.lookups.subjects(request.of, at, about=size + 1), size)
        return PermissionLookupSubjectResponse(subject_ids=page.ids, continuous_token=page.next_token)

    async def _all_permissions(
        self, request: PermissionsRequest, at: ResolvedRequest
    ) -> PermissionSubjectPermissionResponse:
        """Answer for a peer that has lost the writer, and so may not know which permissions there are."""
        return _permissions_response(*await self._invoker.permissions(request, state_request(request, EXACT), at))

    async def _permissions(self, request: PermissionsRequest) -> AnsweredChecks:
        wanted = state_request(request, current_call().bound, advances=self._invoker.resolver.advances())
        arrived = await self._invoker.read_head(request.tenant, wanted.bound)
        if exact := await self.all_permissions.exact_answer(request):
            note_state(exact.state)
            return _answered_checks(request, exact)

        async def decided(at: ResolvedRequest) -> AnsweredChecks:
            checks, results = await self._invoker.permissions(request, wanted, at)
            for answer in results.answers:
                # Raises the error of a permission that could not be decided.
                answer.verdict()
            note_state(results.state)
            return checks, results

        with as_check(request.tenant):
            return await self._invoker.resolver.answer_lookup(wanted, decided, arrived)

    async def _recorded_permissions(self, request: PermissionsRequest) -> AnsweredChecks:
        """Run ``_permissions``, and write the outcome to the decision log if there is one."""
        sampler = self.check.sampler
        slow = self.check.slow
        if sampler is None and slow is None:
            return await self._permissions(request)
        call = current_call()
        unanswered = _check_of_all(request)
        if slow is not None:
            call.checks = {id(unanswered): AskedChecks("SubjectPermission", unanswered)}
        if sampler is not None:
            call.wants_reasons = True
        began_s = perf_counter()
        try:
            checks, results = await self._permissions(request)
        except AuthzError as error:
            if sampler is not None:
                await sampler.record("SubjectPermission", unanswered, error, began_s)
            raise
        if slow is not None:
            call.checks = {id(checks): AskedChecks("SubjectPermission", checks, results)}
        if sampler is not None:
            await sampler.record("SubjectPermission", checks, results, began_s)
        return checks, results


class LookupService:
    """The handlers of the Lookup service: list filters, and subject lookups that can say "everyone except"."""

    def __init__(self, invoker: Invoker, forwarder: Forwarder | None = None) -> None:
        self._invoker = invoker
        read = partial(ReadHandler[Any, Any], invoker, forwarder)
        self.filter = read(dispatch.METHOD_FILTER, _filter_request, self._filter, lookup_pb2.FilterResponse)
        self.subjects = read(dispatch.METHOD_SUBJECTS, _subjects_request, self._subjects, LookupSubjectsResponse)

    async def _filter(self, request: FilterRequest, at: ResolvedRequest) -> lookup_pb2.FilterResponse:
        """Return the condition for the rows that the subject may act on.

        Raises LimitExceeded if it is too large for a response.
        """
        found = await self._invoker.lookups.filter(request, at)
        response = lookup_pb2.FilterResponse(snap_token=found.snap_token, schema_version=found.schema_version)
        await _fill(response.condition, found.condition)
        if response.ByteSize() > MAX_RESPONSE_BYTES:
            raise LimitExceeded(f"the filter takes more than {MAX_RESPONSE_BYTES} bytes; {ADVICE}")
        return response

    async def _subjects(self, request: PageOf[SubjectsRequest], at: ResolvedRequest) -> LookupSubjectsResponse:
        """Return a page of the subjects who may act on the entity, or of the exceptions if everyone else may.

        Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) if the page would differ from those before it in ``everyone``.
        """
        wanted = request.of
        size = min(request.size, MAX_ITEMS)
        found, lookup = await self._invoker.lookups.subject_list(wanted, at, about=size + 1)
        # At a later state than the previous page's, the ids could have the opposite meaning.
        if wanted.beyond and not at.state.is_at_token and found.is_everyone != await self._was_everyone(wanted, at):
            message = "whether everyone is allowed may have changed since the previous page; begin the list anew"
            raise InvalidRequest(message, ErrorCode.INVALID_CONTINUOUS_TOKEN)
        page = await page_of(lookup, size)
        return LookupSubjectsResponse(
            everyone=found.is_everyone,
            subject_ids=() if found.is_everyone else page.ids,
            excluded_ids=page.ids if found.is_everyone else (),
            continuous_token=page.next_token,
            has_wildcard=found.has_wildcard,
        )

    async def _was_everyone(self, request: SubjectsRequest, at: ResolvedRequest) -> bool | None:
        """Return ``SubjectList.is_everyone`` of the previous page; None if that page's state cannot be read."""

        async def is_everyone(then: ResolvedRequest) -> bool:
            found, _ = await self._invoker.lookups.subject_list(request, then, about=1)
            return found.is_everyone

        bound = current_call().bound
        past = StateRequest(request.tenant, request.snap_token, request.page_version, bound, use=TokenUse.PAST)
        # The head that has just served this page also confirms the previous one, so read no other.
        arrived = None if at.state.is_writer_lost else -inf
        with suppress(InvalidRequest):
            return await self._invoker.resolver.answer(past, is_everyone, arrived)
        return None


def _request_of(
    request: PermissionCheckRequest | PermissionBulkCheckRequest | ExplainRequest, questions: tuple[Question, ...]
) -> CheckRequest:
    metadata = request.metadata
    # Reading a field that is not set would create it, with its lists.
    context = context_from_proto(request.context) if request.HasField("context") else NO_CONTEXT
    return CheckRequest(
        request.tenant_id, questions, metadata.depth, metadata.snap_token, metadata.schema_version, context
    )


def _permissions_response(checks: CheckRequest, answered: CheckResults) -> PermissionSubjectPermissionResponse:
    """Return the response of SubjectPermission, or raise the error of a permission that could not be decided."""
    pairs = zip(checks.questions, answered.answers, strict=True)
    return PermissionSubjectPermissionResponse(results={each.permission: RESULTS[it.verdict()] for each, it in pairs})


def _answered_checks(
    request: PermissionsRequest, result: ReadResult[PermissionSubjectPermissionResponse]
) -> AnsweredChecks:
    """Return the checks that a peer has made for its response, with their results."""
    named = sorted(result.response.results.items())
    checks = _check_of_all(request).with_questions(*(Question(request.entity, it, request.subject) for it, _ in named))
    return checks, CheckResults([CheckAnswer(VERDICTS[can], 0) for _, can in named], result.state)


def _check_of_all(request: PermissionsRequest) -> CheckRequest:
    """Return the check that the decision log records for a request that failed before its permissions were known."""
    question = Question(request.entity, "", request.subject)
    return CheckRequest(
        request.tenant, (question,), request.depth, request.snap_token, request.schema_version, request.context
    )


async def _fill(message: lookup_pb2.Condition, condition: Condition) -> None:
    message.operator = getattr(lookup_pb2.Condition, f"OPERATOR_{condition.operator.name}")
    message.column = condition.column
    message.values.extend(sorted(condition.values))
    for operand in condition.operands:
        await _fill(message.operands.add(), operand)
    if condition.size > _VALUES_PER_SLICE:
        await give_way()
