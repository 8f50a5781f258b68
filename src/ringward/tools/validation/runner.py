"""Loads the data of a validation file into a server and checks each of its assertions."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum
from functools import partial
from typing import NamedTuple, assert_never

from google.protobuf.message import Message

from ringward.convert import attribute_to_proto, checked_context_to_proto, tuple_to_proto
from ringward.model.check import NO_CONTEXT, Context
from ringward.model.errors import AuthzError, FailedPrecondition
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.base.v1 import base_pb2, service_pb2
from ringward.proto.ringward.v1.lookup_pb2 import LookupSubjectsResponse
from ringward.schema.rules.rule_errors import MISSING_CONTEXT
from ringward.tools.client.change_request import APPLY, apply_request
from ringward.tools.validation.clients import (
    CHECK,
    LOOKUP_ENTITY,
    LOOKUP_SUBJECT,
    LOOKUP_SUBJECTS,
    WRITE_DATA,
    WRITE_SCHEMA,
    ServiceClient,
)
from ringward.tools.validation.file import (
    Case,
    ChangeCase,
    ChangeResult,
    CheckCase,
    EntityFilterCase,
    EveryoneExcept,
    Scenario,
    SubjectFilterCase,
    Undecided,
    ValidationFile,
)

Ids = frozenset[str]
Answer = bool | Ids | EveryoneExcept | ChangeResult | Undecided

TENANT = "t1"
MAX_PER_WRITE = 1000


class Result(Enum):
    """The result of an assertion.

    Attributes:
        BROKEN: The question could not be answered.
        NOT_CHECKED: The server does not have the call.
    """

    PASSED = "passed"
    FAILED = "failed"
    BROKEN = "broken"
    NOT_CHECKED = "not checked"


@dataclass(frozen=True, slots=True)
class Assertion:
    """One expected answer: a verdict for checks, ids for filters, a result for changes (which have no permission)."""

    scenario: str
    case: Case | ChangeCase
    permission: str
    expected: Answer
    tenant: str = TENANT

    @property
    def kind(self) -> str:
        """The key of the case's list in the file."""
        match self.case:
            case ChangeCase():
                return "changes"
            case CheckCase():
                return "checks"
            case EntityFilterCase():
                return "entity_filters"
            case SubjectFilterCase():
                return "subject_filters"
            case unreachable:
                assert_never(unreachable)

    @property
    def line(self) -> int:
        """The line of the assertion in the file."""
        return self.case.line if isinstance(self.case, ChangeCase) else self.case.lines[self.permission]

    @property
    def title(self) -> str:
        """``subject permission entity``, with a type in the place of what is looked for."""
        match self.case:
            case ChangeCase(change=change):
                return str(change)
            case CheckCase(entity=entity, subject=subject):
                return f"{subject} {self.permission} {entity}"
            case EntityFilterCase(entity_type=entity_type, subject=subject):
                return f"{subject} {self.permission} {entity_type}"
            case SubjectFilterCase(entity=entity, subject_reference=reference):
                return f"{reference} {self.permission} {entity}"
            case unreachable:
                assert_never(unreachable)


@dataclass(frozen=True, slots=True)
class AssertionResult:
    """The outcome of running an assertion.

    Attributes:
        actual: The answer; None if there was none.
        error: Why there was no answer, or which precondition failed.
    """

    assertion: Assertion
    result: Result
    actual: Answer | None = None
    error: str = ""


class LoadedData(NamedTuple):
    """The data of one tenant: what holds of a file's relationships and attributes at a Unix time."""

    file: ValidationFile
    at: float


def answer_text(answer: Answer) -> str:
    """Return an answer as text, such as ``allowed`` or ``[ann, ben]``."""
    if isinstance(answer, ChangeResult | Undecided):
        return answer.value
    if isinstance(answer, bool):
        return "allowed" if answer else "denied"
    if isinstance(answer, EveryoneExcept):
        return f"everyone except {answer_text(answer.ids)}" if answer.ids else "everyone"
    return f"[{', '.join(sorted(answer))}]"


def assertions_of(file: ValidationFile) -> list[Assertion]:
    """Return all assertions, scenario by scenario, each with its changes first.

    They must be run in this order.
    """
    assertions = []
    for number, scenario in enumerate(file.scenarios):
        name = scenario.name
        tenant = _tenant_of(number, scenario)
        assertions += [Assertion(name, change, "", change.expected, tenant) for change in scenario.changes]
        assertions += [
            Assertion(name, case, permission, expected, tenant)
            for case in scenario.cases
            for permission, expected in case.assertions.items()
        ]
    return assertions


async def load(server: ServiceClient, file: ValidationFile) -> dict[str, LoadedData]:
    """Write the schema, then the data; return what each tenant has got.

    Raises AuthzError where the server refuses, InvalidSchema for the schema.
    """
    now = time.time()
    loaded = {TENANT: LoadedData(file, now)}
    for number, one in enumerate(file.scenarios):
        loaded[_tenant_of(number, one)] = LoadedData(file.as_seen_by(one), now if one.at is None else one.at)
    for tenant, data in loaded.items():
        client = _TenantClient(server, tenant)
        await client.answer(WRITE_SCHEMA, schema_request(file))
        for request in data_requests(data.file, data.at):
            await client.answer(WRITE_DATA, request)
    return loaded


async def run_assertion(server: ServiceClient, assertion: Assertion) -> AssertionResult:
    """Run one assertion against the server; an error of the call becomes a result, and is not raised."""
    try:
        actual = await _ask(_TenantClient(server, assertion.tenant), assertion)
    except FailedPrecondition as error:
        result = Result.PASSED if assertion.expected is ChangeResult.PRECONDITION_FAILED else Result.FAILED
        return AssertionResult(assertion, result, ChangeResult.PRECONDITION_FAILED, str(error))
    except NotImplementedError:
        return AssertionResult(assertion, Result.NOT_CHECKED, error="this server does not have the call yet")
    except (AuthzError, OverflowError) as error:  # a number in the context may not fit into a request
        if assertion.expected is Undecided.NEEDS_CONTEXT and MISSING_CONTEXT in str(error):
            return AssertionResult(assertion, Result.PASSED, Undecided.NEEDS_CONTEXT)
        return AssertionResult(assertion, Result.BROKEN, error=str(error))
    return AssertionResult(assertion, Result.PASSED if actual == assertion.expected else Result.FAILED, actual)


def _tenant_of(number: int, scenario: Scenario) -> str:
    """Return the tenant in which a scenario runs.

    One that adds or changes data or sets the time gets a tenant of its own, with a copy of the file's data.
    """
    has_own_data = scenario.relationships or scenario.changes or scenario.at is not None
    return f"scenario-{number}" if has_own_data else TENANT


@dataclass(frozen=True, slots=True)
class _TenantClient:
    """Sends each request to one tenant."""

    server: ServiceClient
    tenant: str

    async def answer(self, method: str, request: Message) -> Message:
        request.tenant_id = self.tenant  # type: ignore[attr-defined]
        return await self.server.answer(method, request)


async def _ask(server: ServiceClient, assertion: Assertion) -> Answer:
    permission = assertion.permission
    match assertion.case:
        case ChangeCase(change=change):
            await server.answer(APPLY, apply_request(TENANT, change))
            return ChangeResult.APPLIED
        case CheckCase() as case:
            return _is_allowed(await server.answer(CHECK, check_request(case, permission)))
        case EntityFilterCase() as case:
            return await _all_ids(server, LOOKUP_ENTITY, partial(entity_filter_request, case, permission))
        case SubjectFilterCase() as case:
            method = LOOKUP_SUBJECTS if isinstance(assertion.expected, EveryoneExcept) else LOOKUP_SUBJECT
            return await _all_ids(server, method, partial(subject_filter_request, case, permission))
        case unreachable:
            assert_never(unreachable)


def _is_allowed(response: Message) -> bool:
    if not isinstance(response, service_pb2.PermissionCheckResponse):
        raise TypeError(f"a check was answered with {type(response).__name__}")
    return response.can == base_pb2.CHECK_RESULT_ALLOWED


async def _all_ids(server: ServiceClient, method: str, page_request: Callable[[str], Message]) -> Ids | EveryoneExcept:
    """Return the ids of all pages of a lookup.

    Args:
        page_request: Builds the request for a continuation token, which is empty for the first page.
    """
    ids: set[str] = set()
    token = ""
    while True:
        page = await server.answer(method, page_request(token))
        if isinstance(page, service_pb2.PermissionLookupEntityResponse):
            ids.update(page.entity_ids)
        elif isinstance(page, service_pb2.PermissionLookupSubjectResponse):
            ids.update(page.subject_ids)
        elif isinstance(page, LookupSubjectsResponse):
            ids.update(page.excluded_ids if page.everyone else page.subject_ids)
        else:
            raise TypeError(f"{method} was answered with {type(page).__name__}")
        if not page.continuous_token:
            is_everyone = isinstance(page, LookupSubjectsResponse) and page.everyone
            return EveryoneExcept(frozenset(ids)) if is_everyone else frozenset(ids)
        token = page.continuous_token


def schema_request(file: ValidationFile) -> service_pb2.SchemaWriteRequest:
    """Return the request that writes the file's schema."""
    return service_pb2.SchemaWriteRequest(tenant_id=TENANT, schema=file.schema)


def data_requests(file: ValidationFile, at: float) -> Iterator[service_pb2.DataWriteRequest]:
    """Yield the requests that write the data that holds at a Unix time, each as large as a server takes."""
    tuples = [tuple_to_proto(key) for key, period in file.relationships if period.holds_at(at)]
    attributes = [attribute_to_proto(item) for item in file.attributes]
    for start in range(0, len(tuples), MAX_PER_WRITE):
        yield _data_request(tuples=tuples[start : start + MAX_PER_WRITE])
    for start in range(0, len(attributes), MAX_PER_WRITE):
        yield _data_request(attributes=attributes[start : start + MAX_PER_WRITE])


def check_request(case: CheckCase, permission: str) -> service_pb2.PermissionCheckRequest:
    """Return the request for one permission of a check case."""
    return service_pb2.PermissionCheckRequest(
        tenant_id=TENANT,
        metadata=service_pb2.PermissionCheckRequestMetadata(depth=case.depth),
        entity=_entity(case.entity),
        permission=permission,
        subject=_subject(case.subject),
        context=_context(case.context),
    )


def entity_filter_request(
    case: EntityFilterCase, permission: str, continuous_token: str
) -> service_pb2.PermissionLookupEntityRequest:
    """Return the request for one page of the entities of a case."""
    return service_pb2.PermissionLookupEntityRequest(
        tenant_id=TENANT,
        metadata=service_pb2.PermissionLookupEntityRequestMetadata(depth=case.depth),
        entity_type=case.entity_type,
        permission=permission,
        subject=_subject(case.subject),
        context=_context(case.context),
        continuous_token=continuous_token,
    )


def subject_filter_request(
    case: SubjectFilterCase, permission: str, continuous_token: str
) -> service_pb2.PermissionLookupSubjectRequest:
    """Return the request for one page of the subjects of a case."""
    reference = case.subject_reference
    return service_pb2.PermissionLookupSubjectRequest(
        tenant_id=TENANT,
        metadata=service_pb2.PermissionLookupSubjectRequestMetadata(depth=case.depth),
        entity=_entity(case.entity),
        permission=permission,
        subject_reference=base_pb2.RelationReference(type=reference.type, relation=reference.relation),
        context=_context(case.context),
        continuous_token=continuous_token,
    )


def _data_request(
    tuples: list[base_pb2.Tuple] | None = None, attributes: list[base_pb2.Attribute] | None = None
) -> service_pb2.DataWriteRequest:
    return service_pb2.DataWriteRequest(
        tenant_id=TENANT,
        metadata=service_pb2.DataWriteRequestMetadata(),
        tuples=tuples,
        attributes=attributes,
    )


def _entity(entity: EntityRef) -> base_pb2.Entity:
    return base_pb2.Entity(type=entity.type, id=entity.id)


def _subject(subject: SubjectRef) -> base_pb2.Subject:
    return base_pb2.Subject(type=subject.type, id=subject.id, relation=subject.relation)


def _context(context: Context) -> base_pb2.Context | None:
    """Convert a context; an empty one is left out, as most clients would do."""
    return None if context == NO_CONTEXT else checked_context_to_proto(context)
