"""The index reads what the store reads, at every snapshot of random histories."""

from itertools import product

import pytest

from ringward.cluster.tenants.index import tenant_index, versioned_records
from ringward.model.attributes import Attribute
from ringward.model.erasure import Erasure, SubjectMentions
from ringward.model.errors import SnapshotExpired
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.storage.base import Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import EntitiesHolding, EntityRead, KnownEntities, SubjectsHeld, Wanted, WithAttribute
from ringward.storage.sqlite import SqliteStorage
from tests.support.packing import force_packing
from tests.support.pipeline import SCHEMA, Pipeline, write
from tests.support.seeds import seeded
from tests.support.writes import write_to

IDS = ("a", "a:b", "a-", "B", "10", "9")
TARGETS = (("user", ""), ("group", "member"))
TUPLES = [RelationTuple("doc", doc, "viewer", kind, one, name) for doc, one, (kind, name) in product(IDS, IDS, TARGETS)]
VALUES = ("boolean:true", "boolean:false", "integer:1", "string[]:a,b")
ATTRIBUTES = [Attribute.parse(f"doc:1$flag|{value}")._replace(entity_id=doc) for doc in IDS for value in VALUES]
WANTED = Wanted(("viewer",), ("viewer",), ("viewer",), ("flag",))
READS = [EntityRead("doc", doc, SubjectRef(kind, "a", name), WANTED) for doc in IDS for kind, name in TARGETS]
LISTINGS = [
    *(EntitiesHolding("doc", "viewer", *target, ids) for target in TARGETS for ids in (IDS[:1], IDS[1:3], IDS)),
    *(SubjectsHeld("doc", doc, "viewer", *target) for target in TARGETS for doc in IDS[:2]),
    WithAttribute("doc", "flag"),
    WithAttribute("doc", "flag", is_true=True),
    KnownEntities("doc"),
]


@pytest.fixture(params=["sqlite", "postgres"])
def uri(request):
    return request.getfixturevalue("database") if request.param == "postgres" else None


@pytest.fixture
async def storage(uri):
    storage = await (PostgresStorage.open(PostgresSettings(uri)) if uri else SqliteStorage.open(None))
    yield storage
    await storage.close()


def changeset(chance):
    deleted = chance.sample(TUPLES, 8), [chance.choice(ATTRIBUTES).key]
    return Changeset(chance.sample(TUPLES, 8), chance.sample(ATTRIBUTES, 2), *deleted)


def plain(facts):
    lists = ({name: list(held) for name, held in part.items()} for part in (facts.usersets, facts.subjects))
    return set(facts.memberships), *lists, dict(facts.attributes)


async def paged(reader, tenant, snapshot, listing, about):
    ids, beyond = [], ""
    while beyond is not None:
        ((page, beyond),) = await reader.list_ids(tenant, snapshot, [listing], beyond=beyond, about=about)
        ids += page
    return ids


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["records", "packed", "without history"])
async def test_reads_and_paged_listings_equal_those_of_the_store(storage, monkeypatch, kind):
    keeps_history = kind != "without history"
    if kind == "packed":
        force_packing(monkeypatch, merged_bytes=15_000)
    monkeypatch.setattr(versioned_records, "MAX_NARROW", 2)
    monkeypatch.setattr(tenant_index, "_ROWS_PER_SHARD", 10)
    for seed in range(6):
        if not keeps_history:
            monkeypatch.setattr(versioned_records, "MAX_EXPIRED", 32 if seed % 2 else 2)
            monkeypatch.setattr(tenant_index, "MIN_EXPIRED_ROWS", 0)
        chance, tenant, heads = seeded(seed), f"tenant{seed}", []
        pipeline = Pipeline(storage, advances_tokens=False)  # loads old versions
        await storage.schemas.write(tenant, SCHEMA)
        for number in range(10):
            await write_to(storage, tenant, [changeset(chance) for _ in range(chance.randint(1, 4))])
            if number >= seed and number % 2:
                assert await pipeline.load(tenant)
                heads.append(await pipeline.resolve(tenant))  # a request that the index overtakes
            else:
                heads.append(encode_snap_token((await storage.head(tenant)).snapshot, storage.mark))
        for head in heads:
            at = await pipeline.resolve(tenant, head) if isinstance(head, str) else head
            reader = pipeline.tenants.reader(at)
            found, stored = [await one.read(tenant, at.snapshot, READS) for one in (reader, storage)]
            assert list(map(plain, found)) == list(map(plain, stored)), seed
            for listing, about in (
                product(LISTINGS, (1, 2, 100)) if head is heads[-1] else product(chance.sample(LISTINGS, 3), [2])
            ):
                expected = await paged(storage, tenant, at.snapshot, listing, 100)
                pipeline.store.calls[:] = [call for call in pipeline.store.calls if call != "list_ids"]
                assert await paged(reader, tenant, at.snapshot, listing, about) == expected, (seed, listing)
                is_indexed = (keeps_history or head is heads[-1]) and not isinstance(listing, KnownEntities)
                assert not (is_indexed and "list_ids" in pipeline.store.calls)
        assert ("read" not in pipeline.store.calls) is keeps_history


async def test_a_request_older_than_an_erasure_does_not_read_an_index_loaded_after_it(storage):
    grant = "doc:a#viewer@user:a"
    await storage.schemas.write("t1", SCHEMA)
    await write(storage, grant)
    pipeline = Pipeline(storage)
    at = await pipeline.resolve("t1")
    deletion = await write_to(storage, "t1", [Changeset((), (), [RelationTuple.parse(grant)])])
    await pipeline.resolve("t1")
    await storage.erase(Erasure("t1", SubjectMentions(EntityRef("user", "a"))), deletion)
    assert await pipeline.load()
    with pytest.raises(SnapshotExpired):
        await pipeline.tenants.reader(at).read("t1", at.snapshot, READS)
