"""Answers AuthZEN's searches for subjects, resources and actions through the handlers of lookups.

A page token holds a digest of the question, the limit, and the lookup's own continuous token. So the node keeps no
state.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Sequence
from hashlib import blake2b
from typing import Any, NamedTuple

from ringward.api.ignored_input import warn_ignored
from ringward.api.observation.traces import describe
from ringward.api.rest.authzen.exchange import NO_RESULTS, Unanswerable
from ringward.api.rest.authzen.reader import (
    DEPTH,
    EVALUATION_MEMBERS,
    Fields,
    JsonObject,
    context_of,
    fields_of,
    optional,
    warn_of_unknown,
)
from ringward.api.rest.calls import converted_off_loop
from ringward.api.rest.json_form import print_json
from ringward.api.rpc.pages import MAX_ITEMS, cursor_of
from ringward.api.rpc.permission import DEFAULT_PAGE_SIZE
from ringward.convert import RESULTS
from ringward.model.check import Context, PermissionsRequest, Verdict
from ringward.model.errors import InvalidRequest, NotFound
from ringward.model.lookup import EntitiesRequest, PageOf, SubjectsRequest
from ringward.proto.base.v1.service_pb2 import PermissionLookupEntityRequestMetadata
from ringward.telemetry.spans import current_span

Handler = Callable[[Any], Awaitable[Any]]
"""The handler of an RPC, which takes a request of ``model/`` and returns a message."""

_TOKEN = re.compile(r"([0-9a-f]{16})\.([1-9][0-9]{0,4})\.([A-Za-z0-9_+/=]+)")  # digest.limit.position
_BYTES_PER_RESULT = 50
_SEARCH_MEMBERS = EVALUATION_MEMBERS | {"page"}
_INCOMPLETE = {
    "incomplete": True,
    "reason": "subjects that no relationship names are allowed too; Lookup.Subjects lists the exceptions",
}


class SearchRequest(NamedTuple):
    """A valid search.

    Attributes:
        searched: One of ``subject``, ``resource`` and ``action``.
        position: Where the page begins; empty for the first.
        is_paged: Whether the request has a ``page``.
    """

    tenant: str
    searched: str
    fields: Fields
    context: Context
    limit: int = DEFAULT_PAGE_SIZE
    position: str = ""
    is_paged: bool = False

    @property
    def digest(self) -> str:
        """A digest that is equal for all pages of one question."""
        return blake2b(ascii((self.tenant, *self.fields, self.context.digest)).encode(), digest_size=8).hexdigest()


def search_of(request: JsonObject, tenant: str, *, searched: str) -> SearchRequest:
    """Parse a search.

    Raises InvalidRequest, also for the token of another question, and Unanswerable.
    """
    search = SearchRequest(tenant, searched, fields_of(request, searched), context_of(request, _SEARCH_MEMBERS))
    page = optional(request.get("page"), dict, "page")
    warn_of_unknown(page, ("token", "limit"), "page.")
    wanted = "name" if searched == "action" else "id"
    part = request.get(searched)
    if isinstance(part, dict) and part.get(wanted):
        hint = "it does not restrict a search; use the endpoint evaluation to ask about one"
        warn_ignored("AuthZEN", "the member", hint, name=f"{searched}.{wanted}")
    token = optional(page.get("token"), str, "page.token")
    limit = optional(page.get("limit"), int, "page.limit")
    if limit < 0:
        raise InvalidRequest(f"page.limit must be at least 0, got {str(limit)[:50]}")
    size = min(limit or DEFAULT_PAGE_SIZE, MAX_ITEMS)
    position = ""
    if token:
        found = _TOKEN.fullmatch(token)
        if found is None:
            raise InvalidRequest(f"page.token is malformed: {token[:100]!a}")
        if found[1] != search.digest:
            raise InvalidRequest("page.token belongs to another search; repeat the first request with the token")
        if page.get("limit") is not None and size != int(found[2]):
            raise InvalidRequest(f"page.limit was {found[2]} on the first page, and cannot change to {size}")
        size = int(found[2])
        position = found[3]
    search.fields.require_valid(NO_RESULTS)
    return search._replace(limit=size, position=position, is_paged=request.get("page") is not None)


class _SearchPage(NamedTuple):
    results: Sequence[JsonObject]
    next_position: str
    context: JsonObject | None = None


class Searcher(NamedTuple):
    """Answers searches with the handlers of the RPCs of these names; subjects is ``Lookup.Subjects``."""

    subjects: Handler
    lookup_subject: Handler
    lookup_entity: Handler
    subject_permission: Handler

    async def answer(self, search: SearchRequest) -> bytes:
        """Return the JSON of the response.

        Raises as the handlers do, but Unanswerable for an unknown type or action.
        """
        find = {"subject": self._subjects, "resource": self._resources, "action": self._actions}[search.searched]
        try:
            page = await find(search)
        except NotFound as error:
            # Fail on a later page: an empty one would look like the end of the list.
            if search.position:
                raise
            raise Unanswerable(error, NO_RESULTS) from error
        response: dict[str, object] = {}
        if page.next_position or search.is_paged:
            token = page.next_position and f"{search.digest}.{search.limit}.{page.next_position}"
            response["page"] = {"next_token": token, "count": len(page.results)}
        response["results"] = page.results
        if page.context:
            response["context"] = page.context
        return await converted_off_loop(print_json, response, size_bytes=len(page.results) * _BYTES_PER_RESULT)

    async def _subjects(self, search: SearchRequest) -> _SearchPage:
        """Return a page of subjects.

        AuthZEN cannot say "everyone except these". In that case the known subjects are listed, and the context says so.
        """
        fields = search.fields
        wanted = SubjectsRequest(
            search.tenant, fields.resource, fields.action_name or "", fields.subject_type, **_lookup_fields(search)
        )
        request = PageOf(wanted, search.limit)
        found = await self.subjects(_traced(request))
        context = _INCOMPLETE if found.everyone else None
        if found.everyone:
            found = await self.lookup_subject(request)
        results = [{"type": fields.subject_type, "id": each} for each in found.subject_ids]
        return _SearchPage(results, found.continuous_token, context)

    async def _resources(self, search: SearchRequest) -> _SearchPage:
        fields = search.fields
        wanted = EntitiesRequest(
            search.tenant,
            fields.resource_type,
            fields.action_name or "",
            fields.subject,
            DEPTH,
            **_lookup_fields(search),
        )
        found = await self.lookup_entity(_traced(PageOf(wanted, search.limit)))
        return _SearchPage(
            [{"type": fields.resource_type, "id": each} for each in found.entity_ids], found.continuous_token
        )

    async def _actions(self, search: SearchRequest) -> _SearchPage:
        """Return a page of the allowed permissions by name; the position is the last name of the page before."""
        fields = search.fields
        wanted = PermissionsRequest(
            search.tenant, fields.resource, fields.subject, DEPTH, with_relations=False, context=search.context
        )
        results = (await self.subject_permission(_traced(wanted))).results
        names = sorted(name for name in results if name > search.position and results[name] == RESULTS[Verdict.ALLOWED])
        page = names[: search.limit]
        return _SearchPage([{"name": name} for name in page], page[-1] if len(names) > len(page) else "")


def _lookup_fields(search: SearchRequest) -> JsonObject:
    """Return the context and the cursor, as keyword arguments for both kinds of lookup."""
    return {"context": search.context, **cursor_of(search.position, PermissionLookupEntityRequestMetadata())._asdict()}


def _traced(request: object) -> object:
    if (span := current_span()) is not None:
        describe(span, request)
    return request
