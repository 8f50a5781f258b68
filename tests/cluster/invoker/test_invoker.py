"""The invoker resolves the snapshot and schema version of a request with few reads."""

from __future__ import annotations

from collections.abc import AsyncIterator
from unittest.mock import patch

import pytest

from ringward.api.rpc.reads import state_request
from ringward.cluster.invoker.invoker import Invoker
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.current_call import EXACT
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound, Unavailable
from ringward.model.lookup import EntitiesRequest
from ringward.model.snapshot import Snapshot, decode_snap_token, encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.support.current_call import in_call
from tests.support.pipeline import Pipeline, rows_snapshot
from tests.support.writes import write_to

OPEN = "entity user {} entity doc { relation viewer @user  relation owner @user  permission view = viewer or owner }"
STRICT = "entity user {} entity doc { relation viewer @user  relation owner @user  permission view = owner }"
ANN_VIEWS = RelationTuple.parse("doc:1#viewer@user:ann")


class CountingStorage(SqliteStorage):
    """Remembers for whom the head was read."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.heads_read = []
        self._read_head, self.read_head = self.read_head, self._read_head_counted

    async def _read_head_counted(self, previous, tenants, _due=None):
        self.heads_read += tenants
        return await self._read_head(previous, tenants)


@pytest.fixture
async def storage() -> AsyncIterator[CountingStorage]:
    storage = await CountingStorage.open(None)
    yield storage
    await storage.close()


@pytest.fixture
def invoker(storage: CountingStorage) -> Invoker:
    return Pipeline(storage).invoker


async def write(storage: CountingStorage, *rows: RelationTuple) -> Snapshot:
    return await write_to(storage, "t1", [Changeset(tuples_written=rows)])


async def delete(storage: CountingStorage, *rows: RelationTuple) -> Snapshot:
    return await write_to(storage, "t1", [Changeset(tuples_deleted=rows)])


async def may_view(invoker: Invoker, *users: str, snap_token: str = "", schema_version: str = "") -> list[bool]:
    """Whether each of the users may view the document, all asked at once."""
    questions = tuple(Question(EntityRef("doc", "1"), "view", SubjectRef("user", user)) for user in users)
    request = CheckRequest("t1", questions, depth=10, snap_token=snap_token, schema_version=schema_version)
    return [answer.verdict() is Verdict.ALLOWED for answer in (await invoker.check(request)).answers]


async def test_a_write_acknowledged_before_is_always_seen(storage: CountingStorage, invoker: Invoker) -> None:
    await storage.schemas.write("t1", OPEN)
    for _ in range(3):
        await write(storage, ANN_VIEWS)
        assert await may_view(invoker, "ann") == [True]
        await delete(storage, ANN_VIEWS)
        assert await may_view(invoker, "ann") == [False]


async def test_a_schema_acknowledged_before_is_always_used(storage: CountingStorage, invoker: Invoker) -> None:
    await write(storage, ANN_VIEWS)
    for schema, allowed in ((OPEN, True), (STRICT, False), (OPEN, True)):
        await storage.schemas.write("t1", schema)
        assert await may_view(invoker, "ann") == [allowed]


async def test_questions_asked_together_are_answered_in_order(storage: CountingStorage, invoker: Invoker) -> None:
    await storage.schemas.write("t1", OPEN)
    await write(storage, ANN_VIEWS, RelationTuple.parse("doc:1#owner@user:eve"))
    assert await may_view(invoker, "bob", "ann", "cem", "eve") == [False, True, False, True]


async def test_at_snapshot_a_token_pins_what_was_visible_then(storage: CountingStorage) -> None:
    invoker = Pipeline(storage, advances_tokens=False).invoker
    await storage.schemas.write("t1", OPEN)
    with_ann = await write(storage, ANN_VIEWS)
    without_ann = await delete(storage, ANN_VIEWS)
    await write(storage, ANN_VIEWS)
    assert await may_view(invoker, "ann", snap_token=encode_snap_token(with_ann)) == [True]
    assert await may_view(invoker, "ann", snap_token=encode_snap_token(without_ann)) == [False]


async def test_a_token_pins_no_schema_version(storage: CountingStorage, invoker: Invoker) -> None:
    await storage.schemas.write("t1", OPEN)
    token = encode_snap_token(await write(storage, ANN_VIEWS))
    latest = await storage.schemas.write("t1", STRICT)
    anything = EntitiesRequest("t1", "doc", "view", SubjectRef("user", "ann"), depth=10, snap_token=token)
    lookup = await invoker.lookups.entities(
        anything, await invoker.resolver.resolve(state_request(anything, EXACT)), about=1
    )
    assert decode_snap_token(lookup.snap_token) == decode_snap_token(token)
    assert lookup.schema_version == latest


async def test_a_version_given_is_used_however_old_and_its_absence_means_the_latest(
    storage: CountingStorage, invoker: Invoker
) -> None:
    old = await storage.schemas.write("t1", OPEN)
    new = await storage.schemas.write("t1", STRICT)
    await write(storage, ANN_VIEWS)
    assert await may_view(invoker, "ann", schema_version=old) == [True]
    assert await may_view(invoker, "ann", schema_version=new) == [False]
    assert await may_view(invoker, "ann") == [False]
    assert await invoker.resolver.plan("t1", "") is await invoker.resolver.plan("t1", new)


@pytest.mark.parametrize("has_token", [False, True])
@pytest.mark.parametrize("has_version", [False, True])
async def test_the_head_is_read_once(storage, invoker, has_token, has_version):
    version = await storage.schemas.write("t1", OPEN)
    token = encode_snap_token(await write(storage, ANN_VIEWS))
    assert await may_view(invoker, "ann", snap_token=token * has_token, schema_version=version * has_version) == [True]
    assert storage.heads_read == ["t1"]


async def test_a_snapshot_alone_is_that_of_the_token_or_head(storage: CountingStorage, invoker: Invoker) -> None:
    first = await write(storage, ANN_VIEWS)
    second = await delete(storage, ANN_VIEWS)
    assert await rows_snapshot(invoker, encode_snap_token(first)) == first
    assert await rows_snapshot(invoker) == second


@pytest.mark.parametrize("has_token", [False, True])
async def test_an_unknown_version_is_not_found(storage: CountingStorage, invoker: Invoker, has_token: bool) -> None:
    await storage.schemas.write("t1", OPEN)
    token = encode_snap_token(await write(storage)) if has_token else ""
    with pytest.raises(NotFound, match="'cnobody'") as refusal:
        await may_view(invoker, "ann", snap_token=token, schema_version="cnobody")
    assert refusal.value.code == ErrorCode.SCHEMA_NOT_FOUND


async def test_a_version_of_another_tenant_is_not_found(storage: CountingStorage, invoker: Invoker) -> None:
    await storage.schemas.write("t1", OPEN)
    theirs = await storage.schemas.write("t2", OPEN)
    await invoker.resolver.plan("t2", theirs)
    with pytest.raises(NotFound, match=f"'t1'.*'{theirs}'"):
        await may_view(invoker, "ann", schema_version=theirs)


async def test_a_tenant_without_schema_raises_not_found(storage: CountingStorage, invoker: Invoker) -> None:
    token = encode_snap_token(await write(storage, ANN_VIEWS))
    for snap_token in ("", token):
        with pytest.raises(NotFound, match="'t1' has no schema") as refusal:
            await may_view(invoker, "ann", snap_token=snap_token)
        assert refusal.value.code == ErrorCode.SCHEMA_NOT_FOUND
    with pytest.raises(NotFound, match="'t1' has no schema"):
        await invoker.resolver.plan("t1", "")


async def test_a_malformed_token_is_refused_whether_or_not_a_version_is_given(
    storage: CountingStorage, invoker: Invoker
) -> None:
    version = await storage.schemas.write("t1", OPEN)
    for schema_version in ("", version):
        with pytest.raises(InvalidRequest, match="'nonsense'"):
            await may_view(invoker, "ann", snap_token="nonsense", schema_version=schema_version)
    with pytest.raises(InvalidRequest, match="'nonsense'"):
        await rows_snapshot(invoker, "nonsense")


async def test_a_schema_version_is_gone_for_tokens_from_after_its_tenant_was_deleted(storage, invoker):
    version = await storage.schemas.write("t1", OPEN)
    assert await may_view(invoker, "ann", schema_version=version) == [False]
    await storage.tenants.delete("t1")  # by another node
    await storage.schemas.write("t1", OPEN)
    token = encode_snap_token(await write(storage, ANN_VIEWS), storage.mark)
    with pytest.raises(NotFound) as refusal:
        await may_view(invoker, "ann", snap_token=token, schema_version=version)
    assert refusal.value.code == ErrorCode.SCHEMA_NOT_FOUND


async def test_a_token_and_version_are_answered_without_the_writer_only_at_snapshot(storage, invoker):
    version = await storage.schemas.write("t1", OPEN)
    token = encode_snap_token(await write(storage, ANN_VIEWS))
    with patch.object(storage, "read_head", side_effect=Unavailable("no writer")):
        with pytest.raises(Unavailable, match="no writer"):
            await may_view(invoker, "ann", snap_token=token, schema_version=version)
        with in_call(asks_for_snapshot=True):
            assert await may_view(invoker, "ann", snap_token=token, schema_version=version) == [True]
