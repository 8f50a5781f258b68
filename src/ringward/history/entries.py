"""Answers Insight.History: converts its request to a filter, and entries of the history to messages."""

from __future__ import annotations

from functools import partial

from ringward.api.rpc.pages import fill_page, page_request
from ringward.convert import attribute_to_proto, period_to_proto, time_from_proto, time_to_proto, tuple_to_proto
from ringward.history.renamed import RenamedHistory
from ringward.model.attributes import Attribute
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.model.history import ANONYMOUS_CALLER, UNDO_BUNDLE, Author, HistoryEntry, HistoryFilter, ItemKind
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.storage.base import Storage
from ringward.storage.reads import PageRequest

_MAX_PAGE_SIZE = 1000  # each entry may carry a reason of a kilobyte
_ONE = PageRequest(1)
_DELETIONS = {pb.HISTORY_OPERATION_WRITE: False, pb.HISTORY_OPERATION_DELETE: True}


async def history_page(storage: Storage, request: pb.HistoryRequest) -> pb.HistoryResponse:
    """Return a page of history entries, newest first.

    Raises:
        InvalidRequest: The filter or the continuous token is malformed.
        NotFound: Nothing is known of the tenant.
    """
    wanted = page_request(min(request.page_size, _MAX_PAGE_SIZE), request.continuous_token)
    tenant = request.tenant_id
    where = _filter_of(request)
    head = await storage.head(tenant)
    renamed = RenamedHistory(storage.history, tenant, head.renames)

    def fill(message: pb.HistoryEntry, entry: HistoryEntry) -> None:
        message.CopyFrom(entry_to_proto(entry))
        present = renamed.present_item(entry)
        if isinstance(present, RelationTuple) and present != entry.item:
            message.renamed_tuple.CopyFrom(tuple_to_proto(present))
        elif isinstance(present, Attribute) and present != entry.item:
            message.renamed_attribute.CopyFrom(attribute_to_proto(present))

    response = pb.HistoryResponse()
    response.continuous_token = await fill_page(response.entries, partial(renamed.read, where), wanted, fill)
    if not (response.entries or head.schema_version):
        await _ensure_known(storage, tenant)
    return response


async def _ensure_known(storage: Storage, tenant: str) -> None:
    """Raise NotFound unless a tenant is registered or has a history, since a mistyped id would read as "no changes"."""
    if not (await storage.tenants.read(tenant) or (await storage.history.read(tenant, HistoryFilter(), _ONE)).items):
        message = f"there is no tenant {tenant!r}: it is not registered, and has no schema and no history"
        raise NotFound(message, ErrorCode.NOT_FOUND)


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
    is_undo = author.bundle == UNDO_BUNDLE
    bundle = "" if is_undo else author.bundle
    return pb.Author(
        caller=author.caller, request_id=author.request_id, reason=author.reason, bundle=bundle, undo=is_undo
    )


def _filter_of(request: pb.HistoryRequest) -> HistoryFilter:
    entity_type, entity_id = _type_and_id("entity", request.entity)
    subject, _, subject_relation = request.subject.partition("#")
    subject_type, subject_id = _type_and_id("subject", subject)
    involving = _type_and_id("involving", request.involving, needs_id=True) if request.involving else None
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
        caller="" if request.caller == ANONYMOUS_CALLER else request.caller,
        is_anonymous=request.caller == ANONYMOUS_CALLER,
        request_id=request.request_id,
        kinds=frozenset(map(ItemKind, request.kinds)),
        is_deletion=_DELETIONS.get(request.operation),
        since=time_from_proto(request.since) if request.HasField("since") else None,
        until=time_from_proto(request.until) if request.HasField("until") else None,
    )


def _type_and_id(field: str, text: str, *, needs_id: bool = False) -> tuple[str, str]:
    type_, colon, id_ = text.partition(":")
    if "#" in text or ((colon or needs_id) and not (type_ and id_)):
        expected = "TYPE:ID, such as user:ann" if needs_id else "TYPE or TYPE:ID"
        raise InvalidRequest(f"{field}: expected {expected}, got {text!r}", ErrorCode.VALIDATION)
    return type_, id_
