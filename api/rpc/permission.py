"""Handles the Permission service: checks, expansions and lookups."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from functools import lru_cache
from time import perf_counter
from typing import TYPE_CHECKING, TypeVar

from ringward.api.convert import (
    RESULTS,
    arguments_from_proto,
    context_from_proto,
    entity_from_proto,
    expansion_to_proto,
    subject_from_proto,
)
from ringward.api.headers import note_reason
from ringward.api.observation import CallHead
from ringward.api.rpc.pages import MOST_ITEMS, IdPage, PageOf, cursor_of, page_of, tokens_of
from ringward.api.services import answered_again, parsed_off_loop, takes
from ringward.cluster.invoker.cache import CacheKey
from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.cluster.invoker.invoker import Invoker, Lookup
from ringward.cluster.invoker.local_checker import CachedChecks, GivenCheck
from ringward.cluster.invoker.results import CheckResults
from ringward.model.check import CheckAnswer, CheckRequest, PermissionsRequest, Question, Verdict
from ringward.model.current_call import set_wants_reasons
from ringward.model.errors import AuthzError
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, SubjectsRequest
from ringward.proto.base.v1.base_pb2 import Entity, Subject
from ringward.proto.base.v1.service_pb2 import (
    PermissionBulkCheckRequest,
    PermissionBulkCheckResponse,
    PermissionCheckRequest,
    PermissionCheckRequestMetadata,
    PermissionCheckResponse,
    PermissionCheckResponseMetadata,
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
from ringward.storage.base import Head

if TYPE_CHECKING:
    from ringward.api.decisions.recorder import DecisionRecorder
    from ringward.proto.ringward.v1.insight_pb2 import ExplainRequest

R = TypeVar("R", EntitiesRequest, SubjectsRequest)
C = TypeVar("C", CheckRequest, PermissionsRequest)

AnsweredChecks = tuple[CheckRequest, CheckResults]
"""Checks, and their results."""
DEFAULT_PAGE_SIZE = 1000  # of lookups


def check_request_of(request: PermissionCheckRequest | ExplainRequest) -> CheckRequest:
    """What a check asks, or a request that has the fields of one."""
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
    return _request_of(request, questions)


def _permissions_request(request: PermissionSubjectPermissionRequest) -> PermissionsRequest:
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
    return ExpandRequest(
        tenant=request.tenant_id,
        entity=entity_from_proto(request.entity),
        permission=request.permission,
        snap_token=request.metadata.snap_token,
        schema_version=request.metadata.schema_version,
        context=context_from_proto(request.context),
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
        schema_version=cursor.schema_version,
        context=context_from_proto(request.context),
    )
    return PageOf(wanted, request.page_size or DEFAULT_PAGE_SIZE)


def _subjects_request(request: PermissionLookupSubjectRequest) -> PageOf[SubjectsRequest]:
    cursor = cursor_of(request.continuous_token, request.metadata)
    wanted = SubjectsRequest(
        tenant=request.tenant_id,
        entity=entity_from_proto(request.entity),
        permission=request.permission,
        subject_type=request.subject_reference.type,
        subject_relation=request.subject_reference.relation,
        beyond=cursor.beyond,
        snap_token=cursor.snap_token,
        schema_version=cursor.schema_version,
        context=context_from_proto(request.context),
    )
    return PageOf(wanted, request.page_size or DEFAULT_PAGE_SIZE)


class PermissionService:
    """Answers through the invoker. cached: looks up checks that arrive together. recorder: of the decision log."""

    def __init__(
        self, invoker: Invoker, cached: CachedChecks | None = None, recorder: DecisionRecorder | None = None
    ) -> None:
        self._invoker = invoker
        self._recorder = recorder
        self.cached_check = None if cached is None else CachedCheckAnswers(cached, recorder)

    @takes(check_request_of)
    async def check(self, request: CheckRequest) -> PermissionCheckResponse:
        """One question; raises the error that kept it from being decided."""
        _, results = await self._recorded("Check", request, self._check)
        note_reason(results.reason())
        (answer,) = results.answers
        return _response(answer.verdict(), answer.check_count)

    @takes(_bulk_request)
    async def bulk_check(self, request: CheckRequest) -> PermissionBulkCheckResponse:
        """Up to a hundred questions at one snapshot, answered in order.

        The response has no room for an item's error, so an item that cannot be decided is DENIED with a count of 1.
        What fails all items (storage, an unknown schema) fails the call. Source: reference semantics §4, S-30.
        """
        _, results = await self._recorded("BulkCheck", request, self._bulk_check)
        return PermissionBulkCheckResponse(results=[_item_response(answer) for answer in results.answers])

    @takes(_permissions_request)
    async def subject_permission(self, request: PermissionsRequest) -> PermissionSubjectPermissionResponse:
        """What the subject may do to the entity, by name; raises if a single name cannot be decided."""
        checks, answered = await self._recorded("SubjectPermission", request, self._permissions)
        results = {
            question.permission: RESULTS[answer.verdict()]
            for question, answer in zip(checks.questions, answered.answers, strict=True)
        }
        return PermissionSubjectPermissionResponse(results=results)

    @takes(_expansion_request)
    @answered_again
    async def expand(self, request: ExpandRequest) -> PermissionExpandResponse:
        """How a permission comes about, as a tree."""
        expansion = await self._invoker.expand(request)
        return PermissionExpandResponse(tree=expansion_to_proto(expansion))

    @takes(_entities_request)
    @answered_again
    async def lookup_entity(self, request: PageOf[EntitiesRequest]) -> PermissionLookupEntityResponse:
        """A page of the entities the subject may act on."""
        page = await self._page(request, self._invoker.entities)
        return PermissionLookupEntityResponse(entity_ids=page.ids, continuous_token=page.next_token)

    async def lookup_entity_stream(
        self, request: PermissionLookupEntityRequest
    ) -> AsyncGenerator[PermissionLookupEntityStreamResponse]:
        """The same one by one, each as soon as it is known whether another follows: the last has no token."""
        wanted, size = await parsed_off_loop(request, _entities_request, request.ByteSize())

        async def begun(request: EntitiesRequest) -> tuple[tuple[str, str] | None, AsyncGenerator[tuple[str, str]]]:
            found = tokens_of(await self._invoker.entities(request, about=size + 1), size)
            return await anext(found, None), found

        first, rest = await self._invoker.at_least_as_new(wanted, begun)
        async with aclosing(rest):
            if first is not None:
                yield PermissionLookupEntityStreamResponse(entity_id=first[0], continuous_token=first[1])
            async for entity_id, token in rest:
                yield PermissionLookupEntityStreamResponse(entity_id=entity_id, continuous_token=token)

    @takes(_subjects_request)
    @answered_again
    async def lookup_subject(self, request: PageOf[SubjectsRequest]) -> PermissionLookupSubjectResponse:
        """A page of the subjects who may act on the entity."""
        page = await self._page(request, self._invoker.subjects)
        return PermissionLookupSubjectResponse(subject_ids=page.ids, continuous_token=page.next_token)

    @answered_again
    async def _check(self, request: CheckRequest) -> AnsweredChecks:
        results = await self._invoker.check(request)
        results.answers[0].verdict()
        return request, results

    @answered_again
    async def _bulk_check(self, request: CheckRequest) -> AnsweredChecks:
        return request, await self._invoker.check(request)

    @answered_again
    async def _permissions(self, request: PermissionsRequest) -> AnsweredChecks:
        checks, results = await self._invoker.permissions(request)
        for answer in results.answers:
            answer.verdict()
        return checks, results

    async def _recorded(
        self, method: str, request: C, answer: Callable[[C], Awaitable[AnsweredChecks]]
    ) -> AnsweredChecks:
        """What ``answer`` gives for a request; it goes into the decision log, too, if there is one."""
        if self._recorder is None:
            return await answer(request)
        set_wants_reasons(True)
        began_s = perf_counter()
        try:
            checks, results = await answer(request)
        except AuthzError as error:
            checks = _check_of_all(request) if isinstance(request, PermissionsRequest) else request
            await self._recorder.record(method, checks, error, began_s)
            raise
        await self._recorder.record(method, checks, results, began_s)
        return checks, results

    async def _page(self, request: PageOf[R], lookup: Callable[..., Awaitable[Lookup]]) -> IdPage:
        size = min(request.size, MOST_ITEMS)

        async def page_at(wanted: R) -> IdPage:
            return await page_of(await lookup(wanted, about=size + 1), size)

        return await self._invoker.at_least_as_new(request.of, page_at)


class CachedCheckAnswers:
    """Fulfils ``CachedAnswers`` for checks."""

    def __init__(self, checks: CachedChecks, recorder: DecisionRecorder | None = None) -> None:
        self._checks = checks
        self._recorder = recorder
        self.sees_calls = recorder is not None
        self._found: CheckResults | None = None
        self._find = checks.find
        self.latest = checks.latest
        self.confirm = checks.confirm
        self.count_given = checks.count_given
        self.may_know = checks.may_know

    def tell_ahead(self, put: Callable[[bytes, bytes, str, object, object], None]) -> None:
        """See ``CachedAnswers``. Nothing is told with a decision log, which records each answer with its reason."""
        if self._checks.ahead is None or self._recorder is not None:
            return

        def tell(request: CheckRequest, answered: Mapping[CacheKey, Question], log: InvalidationLog) -> None:
            message = _message_of(request)
            entity = message.entity
            for key, question in answered.items():
                answer = self._checks.look_at(key, request.depth, log)
                if answer is not None:
                    entity.id = question.entity.id
                    mark = GivenCheck(key, request.with_questions(question))
                    put(message.SerializeToString(), _answer_bytes(answer), request.tenant, log.head, mark)

        self._checks.ahead.tell = tell

    def tenant_of(self, request: CheckRequest) -> str | None:
        """See ``CachedAnswers``."""
        return request.tenant if self._checks.is_simple(request) else None

    def state_of(self, latest: InvalidationLog) -> Head:
        """See ``CachedAnswers``."""
        return latest.head

    def find(self, request: CheckRequest, latest: InvalidationLog, call: CallHead, began_s: float) -> bytes | None:
        """See ``CachedAnswers``."""
        found = self._find(request, latest)
        if found is None:
            return None
        if self._recorder is not None and not self._recorder.record_cached(request, found, call, began_s):
            return None  # it waits where it is handled alone
        self._found = found
        (answer,) = found.answers  # a verdict: nothing else is cached
        return _answer_bytes(answer)

    def mark_of(self, request: CheckRequest, latest: InvalidationLog) -> GivenCheck:
        """See ``CachedAnswers``."""
        mark = self._checks.mark_of(request, latest)
        return mark._replace(results=self._found) if self._recorder is not None else mark

    def may_give_again(self, calls: int) -> bool:
        """See ``CachedAnswers``."""
        return self._recorder is None or self._recorder.has_room_for(calls)

    def given_again(self, given: Sequence[tuple[GivenCheck, CallHead]], began_s: float) -> None:
        """See ``CachedAnswers``."""
        assert self._recorder is not None, "nobody else wants to see calls"
        for mark, call in given:
            assert mark.results is not None, "it was found with a recorder"
            self._recorder.record_cached(mark.request, mark.results, call, began_s)


def _request_of(
    request: PermissionCheckRequest | PermissionBulkCheckRequest | ExplainRequest, questions: tuple[Question, ...]
) -> CheckRequest:
    metadata = request.metadata
    return CheckRequest(
        tenant=request.tenant_id,
        questions=questions,
        depth=metadata.depth,
        snap_token=metadata.snap_token,
        schema_version=metadata.schema_version,
        context=context_from_proto(request.context),
    )


def _message_of(request: CheckRequest) -> PermissionCheckRequest:
    """A check as most clients send it: without anything empty, the fields in order."""
    (question,) = request.questions
    subject = question.subject
    return PermissionCheckRequest(
        tenant_id=request.tenant,
        metadata=PermissionCheckRequestMetadata(schema_version=request.schema_version, depth=request.depth),
        entity=Entity(type=question.entity.type, id=question.entity.id),
        permission=question.permission,
        subject=Subject(type=subject.type, id=subject.id, relation=subject.relation),
    )


def _answer_bytes(answer: CheckAnswer) -> bytes:
    return (_allowed if answer.outcome is Verdict.ALLOWED else _denied)(answer.check_count)


def _check_of_all(request: PermissionsRequest) -> CheckRequest:
    """What stands in the decision log for a request that failed before its permissions were known."""
    question = Question(request.entity, "", request.subject)
    return CheckRequest(
        request.tenant, (question,), request.depth, request.snap_token, request.schema_version, request.context
    )


def _item_response(answer: CheckAnswer) -> PermissionCheckResponse:
    if isinstance(answer.outcome, Verdict):
        return _response(answer.outcome, answer.check_count)
    return _response(Verdict.DENIED, 1)


@lru_cache(1_000)
def _response(verdict: Verdict, check_count: int) -> PermissionCheckResponse:
    """Made once for answers that read alike, so never to be changed."""
    metadata = PermissionCheckResponseMetadata(check_count=check_count)
    return PermissionCheckResponse(can=RESULTS[verdict], metadata=metadata)


@lru_cache(1_000)
def _allowed(check_count: int) -> bytes:
    return _response(Verdict.ALLOWED, check_count).SerializeToString()


@lru_cache(1_000)
def _denied(check_count: int) -> bytes:
    return _response(Verdict.DENIED, check_count).SerializeToString()
