"""A tenant resumes after a failover only if all that memory has of it has survived."""

from math import inf

import pytest

from ringward.cluster.tenants.heads.resumption import has_lost_removal, surviving_reading
from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.model.snapshot import Epochs, Snapshot
from ringward.storage.versions import StoreHead, TenantUpdate

at = Snapshot.at_commit
OLD = StoreHead("old", at(100, epoch=1), at(10), "", Epochs(1))
NEW = StoreHead("new", at(105, epoch=2), at(10), "", Epochs(2, {1: at(100)}))


def tenant(old=OLD, **fields):
    return TenantHead("t1", None, HeadReading(old, 7.0), changed_at=at(90), used_at=0, **fields)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, (OLD.snapshot, 7.0)),
        ({"epochs": Epochs(2, {1: at(90)})}, (at(90), -inf)),
        ({"epochs": Epochs(2, {1: at(89)})}, None),
        ({"epochs": Epochs(2, {1: Snapshot(88, 99, frozenset({88}))})}, None),
        ({"epochs": Epochs(2)}, None),
        ({"horizon": at(9)}, (OLD.snapshot, 7.0)),
        ({"lineage": "restored from a dump"}, None),
    ],
)
def test_a_tenant_resumes_from_what_has_survived(changes, expected):
    reading = surviving_reading(tenant(), NEW._replace(**changes))
    assert (reading and (reading.head.snapshot, reading.read_at)) == expected


def test_a_head_without_an_epoch_proves_nothing():
    assert surviving_reading(tenant(OLD._replace(snapshot=at(100))), NEW) is None


@pytest.mark.parametrize(
    ("before", "after", "is_lost"), [(50, 50, False), (50, 20, True), (50, 0, True), (9, 0, False)]
)
def test_an_erasure_is_lost_if_it_has_vanished_without_being_collected(before, after, is_lost):
    assert has_lost_removal(tenant(deleted_by=before), TenantUpdate("", after, None), NEW) == is_lost
