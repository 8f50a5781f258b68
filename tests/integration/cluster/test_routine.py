"""Each routine event of one table happens to a cluster under load. No call fails, and nothing pages.

No node's verdict is ever "failing", and all end healthy. To cover another event, add a function and a row to
``EVENTS``. Each ``scrape`` in it stands for two minutes in that state.
"""

import asyncio
import ssl
from functools import partial

import grpc
import pytest

from tests.integration.cluster.deployment import SCHEMA, deployed
from tests.support.certificates import chain_of, issue, shown_by
from tests.support.eventually import eventually
from tests.support.releases import NEWEST, program_of

# --- nodes ---


async def rolling_restart(site):
    for name in "abc":
        await site.stop(name)
        await site.scrape()
        await site.start(name)
        await site.ring_is_whole()


async def rollout(site):
    """An old node stops as soon as a new one is ready, which DNS has not listed yet."""
    for old, new in ("ad", "be", "cf"):
        await site.start(new)
        await site.stop(old)
        await site.scrape()
        await site.list_in_dns(site.balanced)
        await site.ring_is_whole()
        await site.scrape()


async def replacement(site):
    await site.kill("c")
    await site.list_in_dns("abd")
    await site.ring_is_whole()
    await site.finds("node_unreachable", "degraded")
    await site.scrape()
    await site.start("d")


async def instant_replacement(site):
    """The new node serves while the killed one is still listed."""
    await site.kill("c")
    await site.start("d")


async def listed_early(site):
    await site.list_in_dns("abcd")
    await site.finds("node_unreachable", "degraded")
    await site.scrape()
    await site.start("d")


async def scale_up(site):
    await site.list_in_dns("abcdef")
    await site.start("def")


async def scale_down(site, *, names):
    """DNS goes on listing the nodes for a while."""
    await site.stop(names)
    await site.is_healthy()
    await site.scrape()
    await site.list_in_dns(site.balanced)


async def drain(site):
    await site.stop_calling("c")
    assert "leaves the cluster and stops" in await site.cluster("drain", site.fleet["c"].address)

    async def is_shown():
        return "it was drained, but is still listed" in await site.cluster("status", on="b")

    await eventually(is_shown)


# --- secrets ---


async def is_accepted(site, name, key):
    try:
        await site.client(name, key).can("doc:0#viewer@user:u0")
    except grpc.aio.AioRpcError as error:
        if error.code() is not grpc.StatusCode.UNAUTHENTICATED:
            raise
        return False
    return True


async def key_rotation(site):
    async def all_say(key, expected):
        return all([await is_accepted(site, name, key) is expected for name in "abc"])

    old, new = site.key, "second" * 8
    site.write_keys(old, new)
    await eventually(partial(all_say, new, expected=True))
    site.key = new
    await site.scrape()
    site.write_keys(new)
    await eventually(partial(all_say, old, expected=False))


async def certificate_rotation(site):
    leaf = issue(site.ca)
    site.tls.write(leaf)

    async def all_show_it():
        shown = {await shown_by(node.client_address) for node in site.fleet.nodes}
        return shown == {ssl.PEM_cert_to_DER_cert(chain_of(leaf).decode())}

    await eventually(all_show_it)


async def bad_keys(site):
    """For a quarter of an hour, most calls are a stranger's."""

    async def call():
        while True:
            assert not any(await asyncio.gather(*(is_accepted(site, name, "wrong" * 8) for name in "abc" * 5)))
            await asyncio.sleep(0.05)

    async with asyncio.TaskGroup() as group:
        calls = group.create_task(call())
        for _ in range(8):
            await site.scrape()
        await site.is_healthy()
        calls.cancel()


# --- data ---


async def schema_change(site):
    await site.client("b").write_schema(f"{SCHEMA} entity team {{ relation member @user }}")


async def bulk_import(site):
    rows = "".join(f"doc:i{number}#viewer@user:ann\n" for number in range(5000))
    (site.folder / "rows.txt").write_text(rows)
    await asyncio.gather(site.run("import", "rows.txt"), site.scrape())
    assert await site.client("c").can("doc:i4999#viewer@user:ann")


async def lease_on_and_off(site):
    await site.run("lease", "set", "100ms")
    await site.scrape()
    await site.run("lease", "set", "0")


def row(name, event, *warnings, **options):
    """warnings: the only alerts that fire. options: of ``deployed``."""
    return pytest.param(event, warnings, options, id=name)


_DYNAMIC = ("dns", "redis", "consul", "serf")
EVENTS = [
    row("rolling restart", rolling_restart, backend="static"),
    row("rollout to new addresses", rollout, spare="def"),
    *(row(f"replacement with {each}", replacement, backend=each, spare="d") for each in _DYNAMIC),
    row("instant replacement", instant_replacement, backend="redis", spare="d"),
    row("listed before it listens", listed_early, spare="d"),
    row("scale up", scale_up, spare="def"),
    row("scale from 12 to 6", partial(scale_down, names="ghijkl"), ring="abcdefghijkl"),
    *(row(f"scale to one zone with {each}", partial(scale_down, names="bc"), backend=each) for each in _DYNAMIC[1:]),
    row("drain", drain, backend="static"),
    row("key rotation", key_rotation),
    row("certificate rotation", certificate_rotation),
    row("bad keys beside good calls", bad_keys, "RingwardUnauthenticatedCalls"),
    row("schema change", schema_change),
    row("import", bulk_import),
    row("lease on and off", lease_on_and_off),
]


async def went_well(event, folder, database, **options):
    async with deployed(folder, database, **options) as site:
        await event(site)
        await site.ring_is_whole()
        assert not site.failing
        await site.is_healthy()
        await site.scrape()
    assert not site.failing
    return site


@pytest.mark.extended
@pytest.mark.parametrize(("event", "warnings", "options"), EVENTS)
async def test_routine_work_is_never_failing_and_does_not_page(tmp_path, database, event, warnings, options):
    site = await went_well(event, tmp_path, database, **options)
    await asyncio.to_thread(site.verify_alerts, *warnings)


@pytest.mark.extended
async def test_an_upgrade_is_never_failing_on_upgraded_nodes_and_fires_no_alert(tmp_path, database_without_tables):
    site = await went_well(rolling_restart, tmp_path, database_without_tables, program=program_of(NEWEST))
    await asyncio.to_thread(site.verify_alerts)


@pytest.mark.extended
async def test_a_drain_is_never_failing(tmp_path, database):
    await went_well(drain, tmp_path, database, backend="static")
