"""Handles the Past service: answers a question at a past moment, with the code that answers it for the present."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from copy import deepcopy
from datetime import datetime
from functools import partial
from typing import Any, NamedTuple

from google.protobuf.message import Message

from ringward.api.rpc.data import DataService
from ringward.api.rpc.permission import LookupService, PermissionService, check_request_of, permissions_request_of
from ringward.api.rpc.reads import ReadHandler
from ringward.api.rpc.relationships import RelationshipService, snap_token_of
from ringward.api.validation import check_fields
from ringward.auth.roles import authorize
from ringward.cluster.invoker.invoker import Invoker, checks_of_all
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.convert import (
    RESULTS,
    attribute_filter_from_proto,
    context_from_proto,
    subject_from_proto,
    time_from_proto,
    time_to_proto,
    tuple_filter_from_proto,
)
from ringward.engine.check.check import check
from ringward.explain.explainer import Explainer
from ringward.history.lost_past import PastScope, PermissionScope, RowScope
from ringward.history.moments import Moment, Moments
from ringward.insight.service import explain_request_of, explanation_to_proto
from ringward.model.check import CheckAnswer, CheckRequest
from ringward.model.current_call import current_call
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.snapshot import decode_snap_token, is_of_permify
from ringward.model.tuples import SubjectRef
from ringward.proto.base.v1 import service_pb2 as base
from ringward.proto.ringward.v1 import past_pb2 as pb
from ringward.proto.ringward.v1.insight_pb2 import ExplainRequest, ExplainResponse
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsRequest, ReadRelationshipsResponse
from ringward.storage.tokens import bad_token, lower_bound_of, token_of


class PresentServices(NamedTuple):
    """The handlers that answer questions about the present."""

    permission: PermissionService
    lookup: LookupService
    data: DataService
    relationships: RelationshipService
    explainer: Explainer


class _QuestionKind(NamedTuple):
    """How one field of ``PastRequest.question`` is answered.

    Attributes:
        rpc: The call for the present, whose role the caller needs.
    """

    rpc: str
    answer: Callable[[Any, Moment, ResolvedRequest], Awaitable[Message]]


class PastService:
    """Implements the Past service.

    Questions are answered on this node, and nothing is passed to the decision log.
    """

    def __init__(self, moments: Moments, invoker: Invoker, present: PresentServices) -> None:
        self._moments = moments
        self._invoker = invoker
        self._present = present
        permission = "/base.v1.Permission"
        self._kinds = {
            "check": _QuestionKind(f"{permission}/Check", self._check),
            "subject_permission": _QuestionKind(f"{permission}/SubjectPermission", self._permissions),
            "lookup_entity": _QuestionKind(
                f"{permission}/LookupEntity", partial(self._lookup, present.permission.lookup_entity)
            ),
            "lookup_subject": _QuestionKind(
                f"{permission}/LookupSubject", partial(self._lookup, present.permission.lookup_subject)
            ),
            "subjects": _QuestionKind("/ringward.v1.Lookup/Subjects", partial(self._lookup, present.lookup.subjects)),
            "read_relationships": _QuestionKind("/ringward.v1.Relationships/Read", self._relationships),
            "count_relationships": _QuestionKind(
                "/ringward.v1.Relationships/Count",
                lambda request, _, at: present.relationships.count_as_of(request, at.snapshot),
            ),
            "read_attributes": _QuestionKind("/base.v1.Data/ReadAttributes", self._attributes),
            "explain": _QuestionKind("/ringward.v1.Insight/Explain", self._explain),
        }

    async def ask(self, request: pb.PastRequest) -> pb.PastResponse:
        """Answer the request's question at its moment.

        Raises as ``Moments.answer``, and as the question's own call.
        """
        field = request.WhichOneof("question")
        assert field is not None, "the request was validated"
        kind = self._kinds[field]
        authorize(current_call().caller, kind.rpc)
        question = _valid_question(request, field)

        async def answer(moment: Moment, at: ResolvedRequest) -> pb.PastResponse:
            used = pb.PastMoment(
                time=time_to_proto(moment.time),
                snap_token=moment.snap_token,
                schema_version=moment.schema_version,
                erased_subjects_missing=moment.lacks_erased_subjects,
            )
            response = pb.PastResponse(moment=used)
            getattr(response, field).CopyFrom(await kind.answer(question, moment, at))
            return response

        version = getattr(_metadata_of(question), "schema_version", "")
        scope = _scope_of(field, question)
        return await self._moments.answer(
            request.tenant_id, _as_of(request), answer, scope=scope, schema_version=version
        )

    async def _check(
        self, request: base.PermissionCheckRequest, _moment: Moment, at: ResolvedRequest
    ) -> base.PermissionCheckResponse:
        (answer,) = await self._answers(check_request_of(request), at)
        metadata = base.PermissionCheckResponseMetadata(check_count=answer.check_count)
        return base.PermissionCheckResponse(can=RESULTS[answer.verdict()], metadata=metadata)

    async def _permissions(
        self, request: base.PermissionSubjectPermissionRequest, _moment: Moment, at: ResolvedRequest
    ) -> base.PermissionSubjectPermissionResponse:
        checks = checks_of_all(permissions_request_of(request), at)
        answers = zip(checks.questions, await self._answers(checks, at), strict=True)
        results = {question.permission: RESULTS[answer.verdict()] for question, answer in answers}
        return base.PermissionSubjectPermissionResponse(results=results)

    async def _answers(self, request: CheckRequest, at: ResolvedRequest) -> Sequence[CheckAnswer]:
        request = await self._invoker.fitter.fit(request, at)
        memory = self._invoker.lookups.memory(at, request)
        return await check(memory.reader, at.plan, at.snapshot, request, memory=memory)

    async def _relationships(
        self, request: ReadRelationshipsRequest, _moment: Moment, at: ResolvedRequest
    ) -> ReadRelationshipsResponse:
        await self._ensure_same_state(request.tenant_id, snap_token_of(request), at)
        return await self._present.relationships.read_as_of(request, at.snapshot)

    async def _attributes(
        self, request: base.AttributeReadRequest, moment: Moment, at: ResolvedRequest
    ) -> base.AttributeReadResponse:
        """Return a page of attributes, with a continuous token that names the state too, unlike the store's."""
        page = deepcopy(request)
        if request.continuous_token:
            snap_token, _, page.continuous_token = lower_bound_of(request.continuous_token).partition(" ")
            if not (snap_token and page.continuous_token):
                raise bad_token(request.continuous_token)
            await self._ensure_same_state(request.tenant_id, snap_token, at)
        response = await self._present.data.attributes_at(page, at.snapshot)
        if response.continuous_token:
            response.continuous_token = token_of(f"{moment.snap_token} {response.continuous_token}")
        return response

    async def _explain(self, request: ExplainRequest, moment: Moment, at: ResolvedRequest) -> ExplainResponse:
        return explanation_to_proto(await self._present.explainer.explain_at(explain_request_of(request), moment, at))

    async def _lookup(
        self, handler: ReadHandler[Any, Any], request: Any, _moment: Moment, at: ResolvedRequest
    ) -> Message:
        page = handler.form(request)
        await self._ensure_same_state(request.tenant_id, page.of.snap_token, at)
        response: Message = await handler.work(page, at)
        return response

    async def _ensure_same_state(self, tenant: str, token_of_list: str, at: ResolvedRequest) -> None:
        """Raise InvalidRequest if the earlier pages of a list were read at another state.

        Args:
            token_of_list: The snap token in the request's continuous token; empty for the first page.
        """
        if not token_of_list:
            return
        if not await self._moments.is_same_state(tenant, decode_snap_token(token_of_list), at.snapshot):
            message = "the continuous token is of another moment; begin the list anew"
            raise InvalidRequest(message, ErrorCode.INVALID_CONTINUOUS_TOKEN)


def _scope_of(field: str, question: Any) -> PastScope:
    """Return what the question in a field of ``PastRequest`` depends on."""
    match field:
        case "check" | "explain":
            return PermissionScope.of_check(check_request_of(question), shows_steps=field == "explain")
        case "read_attributes":
            return RowScope(attribute_filter_from_proto(question.filter))
        case "read_relationships" | "count_relationships":
            return RowScope(tuple_filter_from_proto(question.filter), tuple(question.relations))
    context = context_from_proto(question.context)
    if field == "lookup_entity":
        subject = subject_from_proto(question.subject)
        return PermissionScope(
            question.entity_type, [question.permission], context, lists_entities=True, subject=subject
        )
    of_entity = partial(PermissionScope, question.entity.type, context=context, entity_id=question.entity.id)
    if field == "subject_permission":
        subject = subject_from_proto(question.subject)
        return of_entity(None, subject=subject, with_relations=not question.metadata.only_permission)
    wanted = question.subject_reference
    # Where everyone is allowed, ``subjects`` says so, and lists only the exceptions.
    listed = wanted.type if field == "lookup_subject" else ""
    subject = SubjectRef(wanted.type, "", wanted.relation)
    return of_entity([question.permission], subject=subject, listed_subjects=listed)


def _as_of(request: pb.PastRequest) -> datetime | str:
    if request.HasField("time"):
        return time_from_proto(request.time)
    if not request.snap_token or is_of_permify(request.snap_token):
        message = f"expected a snap token of this database, got {request.snap_token[:200]!r}"
        raise InvalidRequest(message, ErrorCode.VALIDATION)
    return request.snap_token


def _valid_question(request: pb.PastRequest, field: str) -> Any:
    """Return the question with the request's tenant, or raise InvalidRequest."""
    question = getattr(request, field)
    if question.tenant_id not in ("", request.tenant_id):
        message = f"{field} names the tenant {question.tenant_id[:200]!r}, and the call {request.tenant_id!r}"
        raise InvalidRequest(message, ErrorCode.VALIDATION)
    question.tenant_id = request.tenant_id
    if _metadata_of(question).snap_token or (isinstance(question, ExplainRequest) and question.HasField("at")):
        message = f"{field} names a moment of its own; give only the call's time or snap_token"
        raise InvalidRequest(message, ErrorCode.VALIDATION)
    check_fields(question)
    return question


def _metadata_of(question: Any) -> Any:
    """Return the message that has a question's snap token, and its schema version if it can name one."""
    return getattr(question, "metadata", question)
