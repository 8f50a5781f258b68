"""Writes relationships with times that count from the start of the test's clock."""

from ringward.convert import period_to_proto
from ringward.model.periods import ALWAYS, Period
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1 import changes_pb2
from ringward.storage.base import Changeset
from tests.support.client import tuple_message
from tests.support.database_clock import START
from tests.support.writes import write_to

SCHEMA = """
entity user {}
entity group { relation member @user }
entity doc {
    relation viewer @user @group#member
    relation banned @user @group#member
    permission view = viewer not banned
}
"""
ANN, BEN, BAN = "doc:1#viewer@user:ann", "doc:1#viewer@user:ben", "doc:1#banned@user:ann"


def period(start=None, end=None):
    return Period(*(None if bound is None else START + bound for bound in (start, end)))


def changeset(*texts, start=None, end=None):
    rows, times = [RelationTuple.parse(text) for text in texts], period(start, end)
    return Changeset(rows, periods={} if times == ALWAYS else dict.fromkeys(rows, times))


async def grant(store, *texts, start=None, end=None, tenant="t1"):
    """Return the snap token."""
    return encode_snap_token(await write_to(store, tenant, [changeset(*texts, start=start, end=end)]), store.mark)


def timed(text, start=None, end=None):
    starts_at, ends_at = period_to_proto(period(start, end))
    return changes_pb2.RelationshipWrite(tuple=tuple_message(text), starts_at=starts_at, ends_at=ends_at)


async def apply(client, *writes):
    request = changes_pb2.ApplyRequest(tenant_id="t1", relationships=writes)
    return (await client.call("Changes.Apply", request)).snap_token
