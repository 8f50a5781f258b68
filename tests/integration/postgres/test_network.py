"""Tests silent packet loss between a node and its database."""

from __future__ import annotations

from collections.abc import Iterator

import asyncpg
import pytest

from ringward.storage.postgres.settings import PostgresSettings
from tests.integration.postgres.load import ensure_kept, load_on, some_done
from tests.integration.postgres.serving import serving, until_not_serving, until_serving
from tests.support.eventually import eventually
from tests.support.network import OtherHost, other_host
from tests.support.postgres import PostgresServer, postgres_server

pytestmark = pytest.mark.extended  # needs root

_WAITING = "SELECT count(*) FROM pg_locks WHERE NOT granted"
_HELD = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND granted"
_OF_NODES = "SELECT pid FROM pg_stat_activity WHERE application_name = 'ringward'"


@pytest.fixture(scope="module")
def cabled() -> Iterator[OtherHost]:
    with other_host() as there:
        yield there


@pytest.fixture(scope="module")
def server(cabled: OtherHost) -> Iterator[PostgresServer]:
    """A server over there, reached by the first of its addresses."""
    with postgres_server(
        host=cabled.there[0], through=cabled.through, listen_addresses=",".join(cabled.there)
    ) as running:
        yield running


@pytest.fixture
def host(cabled: OtherHost) -> Iterator[OtherHost]:
    """Where the server is; each test finds the cable whole."""
    yield cabled
    cabled.lose_nothing()


@pytest.mark.parametrize(("is_heard", "hears"), [(False, True), (True, False), (False, False)])
async def test_calls_end_on_time_during_packet_loss_and_service_resumes(
    host: OtherHost, server: PostgresServer, is_heard: bool, hears: bool
) -> None:
    """Lost is what the node sends, what it would hear, or both. It is not restarted, nor is the server."""
    async with serving(PostgresSettings(server.uri())) as client:
        async with load_on(client) as account:
            await some_done(account)
            if not is_heard:
                host.lose_what_is_sent(host.there[0])
            if not hears:
                host.lose_what_it_sends()
            await until_not_serving(client)
            host.lose_nothing()
            await until_serving(client)
            await some_done(account)
        account.ensure_clear()
        await ensure_kept(client, account)


async def test_locks_and_connections_of_a_vanished_node_are_released(host, server, monkeypatch):
    """The server hears nothing of it, not even a farewell, until the test is over."""
    # Only an open transaction keeps its locks when the node is gone.
    monkeypatch.setattr("ringward.storage.postgres.write.groups._GroupTransaction.fits_one_call", False)
    by_other_way = server.uri().replace(*host.there)
    watching = await asyncpg.connect(by_other_way)
    async with serving(PostgresSettings(server.uri(), health_check_period_s=1.0)) as vanishing:
        async with load_on(vanishing, writers=6) as account:
            await some_done(account)
            async with watching.transaction():  # stops a write between its locks and its commit
                await watching.execute("LOCK TABLE ringward.tuples IN SHARE MODE")
                await eventually(lambda: watching.fetchval(_WAITING))
                host.lose_what_is_sent(host.there[0])
            assert await watching.fetchval(_HELD)
        held = [row["pid"] for row in await watching.fetch(_OF_NODES)]

        async def places_are_free() -> bool:
            return not {row["pid"] for row in await watching.fetch(_OF_NODES)}.intersection(held)

        async with serving(PostgresSettings(by_other_way)) as staying:
            await until_serving(staying)
            await ensure_kept(staying, account)
            await eventually(places_are_free)
        host.lose_nothing()
    await watching.close()
