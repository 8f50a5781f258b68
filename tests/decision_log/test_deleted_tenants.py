from datetime import UTC, datetime, timedelta

from ringward.convert import time_to_proto
from ringward.decision_log.deleted_tenants import tenant_after_deletion
from ringward.proto.ringward.v1.insight_pb2 import Decision
from ringward.storage.sqlite import SqliteStorage


async def test_a_late_record_belongs_to_the_tenant_that_has_its_schema_version():
    store = await SqliteStorage.open(None)
    former = await store.schemas.write("t", "text")
    assert await tenant_after_deletion(store, "t") is None
    await store.tenants.delete("t")
    await store.history.remove(0)
    tenant = await tenant_after_deletion(store, "t")
    present = await store.schemas.write("t", "text")
    late = time_to_proto(datetime.now(UTC) + timedelta(hours=1))
    owned = [await tenant.owns(Decision(time=late, snap_token="x", schema_version=each)) for each in (former, present)]
    assert owned == [False, True]
    assert await tenant.owns(Decision(time=late, error="failed"))
    await store.close()
