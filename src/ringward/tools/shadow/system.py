"""Asks one of the two systems the question of an observed call."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Any

from ringward.convert import tuple_to_proto
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.client.connection import DEPTH, CallFailed, NodeClient
from ringward.tools.client.pages import pages
from ringward.tools.shadow.answers import (
    STREAM,
    CallFailure,
    ComparableCall,
    FoundIds,
    SystemAnswer,
    answer_of,
    response_type,
)

_LOOKUP = "/base.v1.Permission/LookupEntity"
_CHECK = "/base.v1.Permission/Check"
_BEARER = "bearer "
_MAX_PAGES = 20


@dataclass(frozen=True, slots=True)
class CoveredIds:
    """The range of ids that a page of a lookup covers.

    Attributes:
        first: The lowest id; empty from the start of the list.
        last: The highest id; None up to the end of the list.
    """

    first: str
    last: str | None

    @classmethod
    def of(cls, request: Any, page: FoundIds) -> CoveredIds:
        """Return the range that a page covers, given its request."""
        if not page.ids:
            # An empty page covers nothing, unless it is the whole list: then it says that no id at all matches.
            return cls("", "") if request.continuous_token or not page.is_last else cls("", None)
        return cls(page.ids[0] if request.continuous_token else "", None if page.is_last else page.ids[-1])

    def among(self, ids: Iterable[str]) -> set[str]:
        """Return the ids that lie in the range."""
        return {id_ for id_ in ids if id_ >= self.first and (self.last is None or id_ <= self.last)}


class ComparedSystem:
    """One of the two compared systems.

    Its methods block, so call them on a thread.

    Args:
        token: The bearer token to send in place of the callers' tokens; empty to send theirs.
    """

    def __init__(self, node: NodeClient, token: str) -> None:
        self.name = node.address
        self._node = node
        self._token = token
        self._is_ringward: bool | None = None

    def ask(self, call: ComparableCall) -> SystemAnswer:
        """Repeat a call, and return the system's current answer.

        The system gets the snap token and the schema version that the application sent. A lookup begins at its first
        page, and lists as much as the page in the call covers.
        """
        request = from_first_page(call.request)
        node = self.client_for(call)
        try:
            if isinstance(request, pb.PermissionLookupEntityRequest | pb.PermissionLookupSubjectRequest):
                return _list_ids(node, call, request)
            return answer_of(request, [node.call(call.rpc, request, response_type(call.rpc))])
        except CallFailed as error:
            return CallFailure(error.code, error.reason or str(error))

    def check(self, questions: Iterable[RelationTuple], call: ComparableCall) -> Mapping[RelationTuple, SystemAnswer]:
        """Return the answers to single checks that have the schema version, depth and context of a call."""
        metadata = pb.PermissionCheckRequestMetadata(depth=getattr(call.request.metadata, "depth", 0) or DEPTH)
        metadata.schema_version = call.request.metadata.schema_version
        answers = {}
        for question in questions:
            asked = tuple_to_proto(question)
            request = pb.PermissionCheckRequest(
                tenant_id=call.request.tenant_id,
                metadata=metadata,
                entity=asked.entity,
                permission=question.relation,
                subject=asked.subject,
                context=call.request.context if call.request.HasField("context") else None,
            )
            answers[question] = self.ask(ComparableCall(_CHECK, request, call.answer, call.authorization))
        return answers

    def client_for(self, call: ComparableCall) -> NodeClient:
        """Return a client for the call's tenant, with the configured token or else the caller's."""
        theirs = call.authorization[len(_BEARER) :] if call.authorization.lower().startswith(_BEARER) else ""
        return self._node.acting_for(self._token or theirs, call.request.tenant_id)

    def is_ringward(self) -> bool:
        """Return whether the system is Ringward rather than Permify, or raise CallFailed."""
        if self._is_ringward is None:
            self._is_ringward = self._node.is_ringward()
        return self._is_ringward


def without_snap_token(call: ComparableCall) -> ComparableCall:
    """Return a copy of the call without its snap token."""
    request = deepcopy(call.request)
    if request.metadata.snap_token:
        request.metadata.ClearField("snap_token")
    return replace(call, request=request)


def from_first_page(request: Any) -> Any:
    """Return a copy of the request that asks for the first page."""
    copied = deepcopy(request)
    if getattr(request, "continuous_token", ""):
        copied.ClearField("continuous_token")
        copied.ClearField("page_size")
    return copied


def _list_ids(
    node: NodeClient,
    call: ComparableCall,
    request: pb.PermissionLookupEntityRequest | pb.PermissionLookupSubjectRequest,
) -> FoundIds:
    """Read pages until they reach the last id that the call covers, or _MAX_PAGES."""
    rpc = _LOOKUP if call.rpc == STREAM else call.rpc
    # If the primary failed there is no range to cover: "" stops after the first sorted page that has ids.
    last = CoveredIds.of(call.request, call.answer).last if isinstance(call.answer, FoundIds) else ""
    ids: list[str] = []
    response: Any = response_type(rpc)
    for number, page in enumerate(pages(node, rpc, request, response), 1):
        found = answer_of(request, [page])
        assert isinstance(found, FoundIds)
        ids += found.ids
        if found.is_last:
            return FoundIds(ids, True)
        if number == _MAX_PAGES or (last is not None and found.is_sorted and ids and ids[-1] >= last):
            break
    return FoundIds(ids, False)
