"""Answers Insight.History: converts its request to a filter, and entries of the history to messages."""

from __future__ import annotations

from functools import partial

from ringward.api.rpc.pages import copying, fill_page, page_request
from ringward.convert import attribute_to_proto, period_to_proto, time_from_proto, time_to_proto, tuple_to_proto
from ringward.model.attributes import Attribute
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.history import Author, HistoryEntry, HistoryFilter, ItemKind
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.storage.base import HistoryStore

_MAX_PAGE_SIZE = 1000  # each entry may carry a reason of a kilobyte
_DELETIONS = {pb.HISTORY_OPERATION_WRITE: False, pb.HISTORY_OPERATION_DELETE: True}


async def history_page(store: HistoryStore, request: pb.HistoryRequest) -> pb.HistoryResponse:
    """Return a page of history entries, newest first.

    Raises:
        InvalidRequest: The filter or the continuous token is malformed.
    """
    wanted = page_request(min(request.page_size, _MAX_PAGE_SIZE), request.continuous_token)
    response = pb.HistoryResponse()
    read = partial(store.read, request.tenant_id, _filter_of(request))
    response.continuous_token = await fill_page(response.entries, read, wanted, copying(entry_to_proto))
    return response


def entry_to_proto(entry: HistoryEntry) -> pb.HistoryEntry:
    """Return the message of an entry."""
    starts_at, ends_at = period_to_proto(entry.period)
    message = pb.HistoryEntry(
        id=entry.id,
        time=time_to_proto(entry.time),
        kind=f"HISTORY_KIND_{entry.kind.name}",
        operation=pb.HISTORY_OPERATION_DELETE if entry.is_deletion else pb.HISTORY_OPERATION_WRITE,
        item=str(entry.item),
        author=author_to_proto(entry.author),
        starts_at=starts_at,
        ends_at=ends_at,
    )
    if isinstance(entry.item, RelationTuple):
        message.tuple.CopyFrom(tuple_to_proto(entry.item))
    elif isinstance(entry.item, Attribute):
        message.attribute.CopyFrom(attribute_to_proto(entry.item))
    return message


def author_to_proto(author: Author) -> pb.Author:
    """Return the message of an author."""
    return pb.Author(caller=author.caller, request_id=author.request_id, reason=author.reason, bundle=author.bundle)


def _filter_of(request: pb.HistoryRequest) -> HistoryFilter:
    entity_type, entity_id = _type_and_id("entity", request.entity)
    subject, _, subject_relation = request.subject.partition("#")
    subject_type, subject_id = _type_and_id("subject", subject)
    involving = _type_and_id("involving", request.involving) if request.involving else None
    if involving and not involving[1]:
        raise InvalidRequest(f"involving: expected TYPE:ID, got {request.involving!r}", ErrorCode.VALIDATION)
    if unknown := [kind for kind in request.kinds if kind not in set(map(int, ItemKind))]:
        raise InvalidRequest(f"kinds: {unknown[0]} is not a kind of item", ErrorCode.VALIDATION)
    return HistoryFilter(
        entity_type=entity_type,
        entity_id=entity_id,
        relation=request.relation,
        subject_type=subject_type,
        subject_id=subject_id,
        subject_relation=subject_relation,
        involving=involving,
        caller=request.caller,
        request_id=request.request_id,
        kinds=frozenset(map(ItemKind, request.kinds)),
        is_deletion=_DELETIONS.get(request.operation),
        since=time_from_proto(request.since) if request.HasField("since") else None,
        until=time_from_proto(request.until) if request.HasField("until") else None,
    )


def _type_and_id(field: str, text: str) -> tuple[str, str]:
    type_, colon, id_ = text.partition(":")
    if "#" in text or (colon and not (type_ and id_)):
        raise InvalidRequest(f"{field}: expected TYPE or TYPE:ID, got {text!r}", ErrorCode.VALIDATION)
    return type_, id_
