"""Models the history of a database, and compares what a node does with a token against it.

Each tenant has one document, and a write grants or revokes one of its viewers. A state is a set of writes.
"""

from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

import grpc

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.insight_pb2 import ExplainRequest
from tests.support.client import explanation
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S

USERS = ("ann", "bob", "cy", "eve")
STAFF = ("staff1", "staff2")  # never revoked, so every list has a second page
_VIEW = {"entity": {"type": "doc", "id": "1"}, "permission": "view"}


class Write(NamedTuple):
    number: int
    tenant: str
    user: str
    is_grant: bool


class State(NamedTuple):
    """horizon: the writes before the last garbage collection."""

    writes: frozenset = frozenset()
    horizon: frozenset = frozenset()


@dataclass(frozen=True)
class Token:
    """A snap token, or with ``first_page`` the token of a further page.

    saw: the writes that it certainly saw. may_have_seen: more than those only for the token of a read, since the API
    does not say which writes to other tenants a read sees.
    """

    source: str
    text: str
    tenant: str
    saw: frozenset = field(repr=False)
    may_have_seen: frozenset = field(repr=False)
    first_page: tuple = ()
    sent_with: str = ""  # a snap token, since the page token of a read is only a position


def writes_to(tenant, writes):
    return sorted(write for write in writes if write.tenant == tenant)


def viewers(tenant, writes):
    last = {write.user: write.is_grant for write in writes_to(tenant, writes)}
    return sorted([*STAFF, *(user for user in last if last[user])])


async def read(client, tenant, snap_token="", **page):
    request = pb.RelationshipReadRequest(tenant_id=tenant, metadata={"snap_token": snap_token}, filter={}, **page)
    response = await client.call("Data.ReadRelationships", request)
    return sorted(row.subject.id for row in response.tuples), response.continuous_token


async def lookup(client, tenant, snap_token, **page):
    response = await client.call("Permission.LookupSubject", _lookup_request(tenant, snap_token, **page))
    return sorted(response.subject_ids), response.continuous_token


PAGES = {"read": read, "lookup": lookup}


@contextmanager
def watching(client, token):
    method = client._channel.unary_stream(
        "/base.v1.Watch/Watch", pb.WatchRequest.SerializeToString, pb.WatchResponse.FromString
    )
    stream = method(pb.WatchRequest(tenant_id=token.tenant, snap_token=token.text), timeout=PATIENCE_S)
    try:
        yield stream
    finally:
        stream.cancel()


async def catch_up(stream, token, state, *, until_heartbeat=False):
    """Expect exactly the writes that the token did not see. Return the tokens of the messages."""
    missing, saw, tokens = writes_to(token.tenant, state.writes - token.saw), token.saw, {}
    await stream.initial_metadata()
    while missing or until_heartbeat or stream.done():
        message = (await stream.read()).changes
        assert token.saw <= state.writes, "Watch accepted a lost token"
        for change in message.data_changes:
            got = (change.tuple.subject.id, change.operation == base.DataChange.OPERATION_CREATE)
            assert [got] == [(write.user, write.is_grant) for write in missing[:1]], (got, missing)
            saw |= {missing.pop(0)}
        tokens[message.snap_token] = Token("Watch", message.snap_token, token.tenant, saw, state.writes)
        if not missing and not message.data_changes:
            break
    return list(tokens.values())


async def once_available(call):
    """Repeat a call while its node reconnects, and return its result."""
    results = []

    async def is_answered():
        try:
            results.append(await call())
        except grpc.aio.AioRpcError as error:
            if error.code() is not grpc.StatusCode.UNAVAILABLE:
                raise
        return bool(results)

    await eventually(is_answered)
    return results[0]


class TokenCheck:
    """Uses a token in every way on one node. user: the subject of single checks.

    until_heartbeat: also wait a second to see that Watch sends nothing more.
    """

    def __init__(self, node, token, state, user, *, until_heartbeat):
        self.node, self.client, self.token, self.state, self.user = node, node.client, token, state, user
        self.is_lost = not token.saw <= state.writes
        self.until_heartbeat = until_heartbeat or self.is_lost
        self.may_be_lost = not token.may_have_seen <= state.writes
        self.may_be_collected = not state.horizon <= token.saw
        self.then, self.now = viewers(token.tenant, token.saw), viewers(token.tenant, state.writes)
        self.at = {"tenant_id": token.tenant, "metadata": {"snap_token": token.text, "depth": 20}}

    async def run(self, turns):
        try:
            async with turns:
                if self.token.first_page:
                    await self._exact_or_refused(self._page)
                    if self.token.source == "lookup" and self.node.snap_tokens == "at-least-as-new":
                        await once_available(self._newest_page)
                    return
                await once_available(self._questions)
                await self._exact_or_refused(self._read)
                await self._exact_or_refused(self._explain)
            await self._exact_or_refused(self._watch)
        except (AssertionError, grpc.aio.AioRpcError) as error:
            lost = sorted(self.token.saw - self.state.writes)
            error.add_note(f"{self.token} on {self.node.name} ({self.node.snap_tokens}); it saw these lost: {lost}")
            raise

    async def _exact_or_refused(self, use):
        try:
            await once_available(use)
        except grpc.aio.AioRpcError as error:
            reasons = ["restore"] * self.may_be_lost + ["too old"] * self.may_be_collected
            is_invalid = error.code() is grpc.StatusCode.INVALID_ARGUMENT
            if not (is_invalid and any(reason in explanation(error) for reason in reasons)):
                error.add_note(f"{use.__name__} may be refused only with {reasons}")
                raise
        else:
            assert not self.is_lost, f"{use.__name__} accepted a lost token"

    async def _questions(self):
        response, expected = await self._ask("Check", pb.PermissionCheckRequest(**self.at, **_question(self.user)))
        assert _allows(response) == (self.user in expected), (self.user, expected)
        bulk = pb.PermissionBulkCheckRequest(**self.at, items=[_question(user) for user in USERS])
        response, expected = await self._ask("BulkCheck", bulk)
        assert list(map(_allows, response.results)) == [user in expected for user in USERS], (response, expected)
        response, expected = await self._ask("LookupSubject", _lookup_request(self.token.tenant, self.token.text))
        assert sorted(response.subject_ids) == expected, (response, expected)

    async def _ask(self, method, request):
        """Return the response and the viewers that it must show."""
        response, headers = await self.client.with_headers(f"Permission.{method}", request)
        is_at_head = self.node.snap_tokens == "at-least-as-new"
        if headers.get("ringward-snap-token") == "replaced":
            assert self.may_be_lost or self.may_be_collected, f"{method} replaced a valid token"
            return response, self.now
        assert not self.is_lost or (is_at_head and self.may_be_collected), f"{method} accepted a lost token"
        return response, self.now if is_at_head else self.then

    async def _page(self):
        token = self.token
        client = self.client.at_snapshot()
        rest, _ = await PAGES[token.source](client, token.tenant, token.sent_with, continuous_token=token.text)
        assert sorted([*token.first_page, *rest]) == self.then, (rest, self.then)

    async def _newest_page(self):
        token = self.token
        rest, _ = await lookup(self.client, token.tenant, token.sent_with, continuous_token=token.text)
        assert rest == [user for user in self.now if user > max(token.first_page)], (rest, self.now)

    async def _read(self):
        found, _ = await read(self.client, self.token.tenant, self.token.text)
        assert found == self.then, (found, self.then)

    async def _explain(self):
        request = ExplainRequest(**self.at, **_question(self.user))
        response = await self.client.at_snapshot().call("Insight.Explain", request)
        assert _allows(response) == (self.user in self.then), (self.user, self.then)

    async def _watch(self):
        with watching(self.client, self.token) as stream:
            await catch_up(stream, self.token, self.state, until_heartbeat=self.until_heartbeat)


def _question(user):
    return _VIEW | {"subject": {"type": "user", "id": user}}


def _allows(response):
    return response.can == base.CHECK_RESULT_ALLOWED


def _lookup_request(tenant, snap_token, **page):
    at = {"tenant_id": tenant, "metadata": {"snap_token": snap_token, "depth": 20}}
    return pb.PermissionLookupSubjectRequest(**at, **_VIEW, subject_reference={"type": "user"}, **page)
