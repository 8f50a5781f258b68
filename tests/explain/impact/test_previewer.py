"""What a preview reports for a change of data, what it refuses, and what it reads."""

from __future__ import annotations

import asyncio

import pytest

from ringward.explain.impact import reach
from ringward.explain.impact.comparison import AccessComparison
from ringward.explain.impact.data import TenantSnapshot
from ringward.explain.impact.lookup import BatchLookup
from ringward.model.errors import AuthzError, InvalidRequest
from ringward.storage import edits
from tests.explain.impact.previewing import change, tenant_with
from tests.support.renamed_schemas import LIVE, NEW, OLD

SCHEMA = """
entity user { attribute suspended boolean }
entity workspace {
  relation member @user
  relation banned @user
}
entity project {
  relation workspace @workspace
  relation editor @user @workspace#member
  relation watcher @user
  permission edit = editor not workspace.banned
}
entity doc {
  relation project @project
  relation guest @user
  permission edit = project.edit not @user.suspended
  permission print = guest and in_office()
}
rule in_office() { context.data.ip == "office" }
"""
BAN = "workspace:old#banned@user:eve"
ROWS = (
    BAN, "project:p#workspace@workspace:old", "project:p#editor@user:eve", "project:p#editor@user:ann",
    "doc:1#project@project:p", "doc:2#project@project:p", "doc:1#guest@user:bob",
)  # fmt: skip
MOVE = change("project:p#workspace@workspace:new", delete=["project:p#workspace"])
LATER = "2040-01-01T00:00:00Z"
CONTEXT = "; these checks need context data, or fail"


@pytest.fixture
async def tenant():
    async with tenant_with(SCHEMA, *ROWS) as tenant:
        yield tenant


async def test_a_move_shows_the_banned_user_who_gains_access_and_changes_nothing(tenant):
    head = await tenant.storage.head("t1")
    assert await tenant.changes(MOVE) == {
        "project.edit": ["widens: 1 user gains it on 1 project, such as eve on project:p"],
        "doc.edit": ["widens: 1 user gains it on 2 docs, such as eve on doc:1"],
    }
    assert await tenant.storage.head("t1") == head


async def test_a_relation_is_reported_only_if_no_permission_uses_it(tenant):
    found = await tenant.changes(change("project:p#watcher@user:kim", "workspace:old#banned@user:kim"))
    assert found == {"project.watcher": ["widens: 1 user gains it on 1 project, such as kim on project:p"]}


async def test_examples_are_the_first_subjects_by_id(tenant):
    found = await tenant.preview(change(*(f"project:p#watcher@user:{name}" for name in "hgfedcba")), examples=6)
    assert "".join(each.subject_id for each in found["project.watcher"].changes[0].examples) == "abcdef"


async def test_rows_that_are_written_as_they_are_change_nothing(tenant):
    found = await tenant.preview(change(*ROWS, delete=["doc:1"]))
    assert {line for one in found.values() for line in one.summary} == {"unchanged"}


async def test_a_rule_makes_only_the_subjects_of_the_change_unknown_and_only_in_its_direction(tenant):
    assert await tenant.changes(change("doc:1#guest@user:kim")) == {
        "doc.print": [f"unknown: 1 user may gain it on 1 doc, such as kim on doc:1{CONTEXT}"]
    }
    await tenant.store(SCHEMA.replace("guest and in_office()", "(guest or project.edit) and in_office()"))
    found = (await tenant.preview(change(delete=["doc:1#project"])))["doc.print"]
    assert (found.may_widen, found.may_narrow) == (False, True)


async def test_a_subjects_own_attribute_reaches_every_entity(tenant):
    assert await tenant.changes(change("user:ann$suspended|boolean:true")) == {
        "doc.edit": ["narrows: 1 user loses it on 2 docs, such as ann on doc:1"]
    }


@pytest.mark.parametrize(
    ("row", "line"),
    [
        (f"{BAN} until {LATER}", f"widens: 1 user gains it on 1 project as of {LATER}, such as eve on project:p"),
        (f"{BAN} from {LATER}", "widens: 1 user gains it on 1 project, such as eve on project:p"),
        (f"project:p#editor@user:kim until {LATER}", "widens: 1 user gains it on 1 project, such as kim on project:p"),
    ],
)
async def test_the_times_of_a_change_are_compared_too(tenant, row, line):
    assert (await tenant.changes(change(row)))["project.edit"] == [line]


async def test_deleting_a_ban_that_has_not_started_is_a_later_gain(tenant):
    await tenant.apply(change(f"{BAN} from {LATER}"))
    assert f"as of {LATER}" in (await tenant.changes(change(delete=[BAN])))["project.edit"][0]


@pytest.mark.parametrize("name", ["blocked", "banned"])
async def test_during_a_rename_either_name_changes_access(name):
    async with tenant_with(OLD, "doc:1#viewer@user:eve", "doc:1#blocked@user:eve") as tenant:
        await tenant.store(LIVE)
        found = await tenant.changes(change(delete=[f"doc:1#{name}"]))
        assert found == {"doc.view": ["widens: 1 user gains it on 1 doc, such as eve on doc:1"]}


async def test_a_change_under_an_older_version_is_compared_under_the_latest():
    async with tenant_with(OLD, "doc:1#viewer@user:eve") as tenant:
        request = change("doc:1#blocked@user:eve")
        request.schema_version = (await tenant.storage.head("t1")).schema_version
        await tenant.store(LIVE)
        assert (await tenant.changes(request))["doc.view"][0].startswith("narrows: 1 user")


@pytest.mark.parametrize(
    "request_",
    [
        change("doc:1#veiwer@user:ann"),
        change("doc:1#blocked@user:ann"),
        change(delete=["doc:1#blocked"]),
        change(delete=["doc#viewer"]),
        change("doc:1$open|integer:1"),
        change("doc:1#viewer@user:ann", f"doc:1#viewer@user:ann until {LATER}"),
        change(require=["doc:1#viewer@user:ann"]),
        change(require=["doc:1#viewer@user:later"]),
        change(forbid=["doc:1"]),
    ],
)
async def test_a_preview_refuses_what_the_change_refuses_in_the_same_words(request_):
    async with tenant_with(OLD, "doc:1#viewer@user:eve", f"doc:1#viewer@user:later from {LATER}") as tenant:
        await tenant.store(LIVE)
        await tenant.store(NEW)
        errors = []
        for call in (tenant.preview, tenant.apply):
            with pytest.raises(AuthzError) as refusal:
                await call(request_)
            errors.append((refusal.type, str(refusal.value), refusal.value.code))
        assert errors[0] == errors[1]


async def test_the_limits_of_a_request_are_bounded(tenant):
    with pytest.raises(InvalidRequest, match="examples: expected at most 1000"):
        await tenant.preview(MOVE, examples=1001)


@pytest.mark.parametrize(
    ("module", "limit", "reason"),
    [
        (edits, "MAX_DELETED_ROWS", "the change deletes more than 0 rows"),
        (reach, "MAX_REACHED", "the change reaches more than 0 entities of a type"),
    ],
)
async def test_what_lies_beyond_a_limit_is_unknown(tenant, monkeypatch, module, limit, reason):
    monkeypatch.setattr(module, limit, 0)
    found = (await tenant.preview(change(f"{BAN} until {LATER}", delete=["doc:1#project"])))["doc.edit"]
    assert (found.incomplete, found.may_widen, found.may_narrow) == (reason, True, True)
    assert found.summary[-1].startswith("unknown")


async def test_a_third_preview_of_a_tenant_waits_and_what_its_time_limit_cuts_off_is_unknown(tenant, monkeypatch):
    started = asyncio.Semaphore(0)
    released = asyncio.Event()
    run = AccessComparison.run

    async def delayed(self):
        started.release()
        await released.wait()
        await run(self)

    monkeypatch.setattr(AccessComparison, "run", delayed)
    async with asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(tenant.changes(MOVE)) for _ in range(2)]
        for _ in running:
            await started.acquire()
        late = await tenant.changes(MOVE, time_limit_ms=1)
        released.set()
    reason = "the time limit of 0.001 s was reached after waiting for another comparison"
    assert late["doc.edit"] == [f"unknown: not all docs were compared, because {reason}"]
    assert all(each.result()["doc.edit"][0].startswith("widens") for each in running)


@pytest.mark.parametrize("request_", [MOVE, change("project:big#editor@user:kim"), change(delete=[BAN])])
async def test_the_work_does_not_grow_with_what_the_change_cannot_reach(monkeypatch, request_):
    work = []
    read, list_ids, check = TenantSnapshot.read, TenantSnapshot.list_ids, BatchLookup._check

    async def counted_read(self, reads):
        work[-1] += len(reads)
        return await read(self, reads)

    async def counted_list(self, listings, beyond=""):
        ranges = await list_ids(self, listings, beyond)
        work[-1] += sum(1 + len(each.ids) for each in ranges)
        return ranges

    async def counted_check(self, side, name, ids):
        work[-1] += len(ids)
        return await check(self, side, name, ids)

    monkeypatch.setattr(TenantSnapshot, "read", counted_read)
    monkeypatch.setattr(TenantSnapshot, "list_ids", counted_list)
    monkeypatch.setattr(BatchLookup, "_check", counted_check)
    for size in (1, 50):
        forms = ("doc:x{0}#project@project:x{0}", "project:big#editor@user:x{0}", "user:x{0}$suspended|boolean:true")
        others = [form.format(number) for number in range(size) for form in forms]
        async with tenant_with(SCHEMA, *ROWS, *others) as tenant:
            work.append(0)
            assert await tenant.changes(request_)
    assert work[0] == work[1]
