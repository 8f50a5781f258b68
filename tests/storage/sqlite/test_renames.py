"""What a rename means for the embedded store alone: its one writer thread, and the version of its file."""

import asyncio
import threading

from ringward.model.periods import Period
from ringward.schema.compiler import compile_schema
from ringward.storage.base import Changeset
from ringward.storage.reads import PageRequest, TupleFilter
from ringward.storage.sqlite import SqliteStorage
from tests.support.patience import PATIENCE_S
from tests.support.renamed_schemas import LIVE, NEW, OLD
from tests.support.store_examples import tuples
from tests.support.writes import write_to

BANS = tuples(*(f"doc:{number}#blocked@user:eve" for number in range(20)))


def write_schema(store, text, tenant="t"):
    return store.schemas.write(tenant, text, names=compile_schema(text))


async def test_reads_and_pings_do_not_wait_for_the_copy(tmp_path):
    store = await SqliteStorage.open(tmp_path / "data.db")
    version = await write_schema(store, OLD)
    await write_to(store, "t", [Changeset(BANS)])
    may_go_on = threading.Event()
    is_held = asyncio.Event()
    loop = asyncio.get_running_loop()

    def hold():
        if store._writer.is_in_long_work and not may_go_on.is_set():
            loop.call_soon_threadsafe(is_held.set)
            may_go_on.wait(PATIENCE_S)

    store._connections.writing.set_progress_handler(hold, 50)
    copying = asyncio.create_task(write_schema(store, LIVE))
    await is_held.wait()
    await store.ping()
    head = await store.head("t")
    assert head.schema_version == version
    assert list((await store.read_tuples("t", head.snapshot, TupleFilter(), PageRequest(100))).items) == list(BANS)
    may_go_on.set()
    assert await copying == (await store.head("t")).schema_version
    await store.close()


async def test_the_file_shuts_earlier_releases_out_while_any_rename_is_live():
    store = await SqliteStorage.open(None)

    def layout_version():
        return store._reader.rows("PRAGMA user_version")[0][0]

    for tenant in "tu":
        await write_schema(store, LIVE, tenant)
    assert layout_version() == 3
    await write_to(store, "t", [Changeset(BANS[:1], periods={BANS[0]: Period(None, 2**32)})])
    await write_schema(store, NEW)
    assert layout_version() == 4
    await store.tenants.delete("u")
    assert layout_version() == 2
    await store.close()
