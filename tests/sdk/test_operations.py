"""Both clients against a real node."""

import asyncio
import inspect
import re
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from ringward.bench.client_cost import measure
from ringward.proto import generate_client
from ringward_client import (
    AsyncClient,
    Attribute,
    CallFailed,
    Client,
    Denied,
    Everyone,
    InvalidReference,
    Match,
    PreconditionFailed,
    Relationship,
    Subjects,
    SubjectSet,
    TooMany,
)
from tests.support.programs import ROOT

PLAN = "document:plan"
ANN_OWNS = "document:plan#owner@user:ann"


def test_descriptors_are_up_to_date():
    assert generate_client.TARGET.read_bytes() == generate_client.descriptors().SerializeToString(deterministic=True)


def test_both_clients_have_the_same_methods():
    assert {name for name in dir(Client) if name[0] != "_"} == {name for name in dir(AsyncClient) if name[0] != "_"}
    assert list(inspect.signature(Client().check).parameters)[:3] == ["subject", "permission", "entity"]


def test_the_example_in_the_readme_runs(ringward_address, ringward_tenant, capsys):
    blocks = dict(re.findall(r"```(\w+)\n(.*?)```", (ROOT / "README.md").read_text("utf-8"), re.DOTALL))
    with Client(ringward_address, tenant=ringward_tenant, timeout=60) as client:
        client.write_schema(blocks["perm"])
    code = blocks["python"]
    with pytest.raises(Denied):
        exec(code.replace('"localhost:3478"', f"{ringward_address!r}, tenant={ringward_tenant!r}, timeout=60"), {})
    assert capsys.readouterr().out == "Ann may view the plan\n['plan']\n"


async def test_a_denial_is_false_and_require_raises(authz):
    token = await authz.write(ANN_OWNS)
    assert await authz.check("user:ann", "view", PLAN, snap_token=token) is True
    assert await authz.check("user:bob", "view", PLAN) is False
    await authz.require("user:ann", "view", PLAN)
    with pytest.raises(Denied, match="user:bob does not have view on document:plan"):
        await authz.require("user:bob", "view", PLAN)


async def test_a_forgotten_await_raises(ringward_async_client):
    async with ringward_async_client as authz:
        with pytest.raises(TypeError, match="'await' is missing"):
            assert authz.check("user:bob", "view", PLAN)
        with pytest.raises(TypeError, match="'await' is missing"):
            assert authz.check("user:bob", "view", PLAN) != False  # noqa: E712
        for _ in range(100):  # the interpreter specializes code that runs often
            with pytest.raises(TypeError, match="'await' is missing"):
                authz.require("user:bob", "view", PLAN)
        await asyncio.create_task(authz.write(ANN_OWNS))
        checks = [authz.check(user, "view", PLAN) for user in ("user:ann", "user:bob")]
        assert await asyncio.gather(*checks) == [True, False]


def test_an_async_client_works_on_one_loop_after_another(ringward_async_client):
    for _ in range(2):
        with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
            assert runner.get_loop().run_until_complete(ringward_async_client.check("user:a", "view", PLAN)) is False


async def test_long_lists_are_filtered_and_looked_up_whole(authz):
    numbers = range(0, 2200, 2)
    for part in (numbers[:600], numbers[600:]):
        await authz.write(*(f"document:{number}#owner@user:ann" for number in part))
    assert await authz.filter("user:ann", "view", range(250), key="document:{}".format) == list(range(0, 250, 2))
    assert await authz.check_many([]) == []
    assert await authz.lookup_entities("user:ann", "view", "document", limit=1100) == sorted(map(str, numbers))
    with pytest.raises(TooMany, match="more than 1099"):
        await authz.lookup_entities("user:ann", "view", "document", limit=1099)


async def test_an_item_that_cannot_be_decided_is_an_error_not_a_denial(authz):
    await authz.write(ANN_OWNS)
    decidable = [("user:ann", "view", PLAN), ("user:bob", "owner", PLAN)]
    assert await authz.check_many(decidable) == [True, False]
    with pytest.raises(CallFailed, match="veiw"):
        await authz.check_many([*decidable, ("user:ann", "veiw", PLAN)])


async def test_subject_sets_and_wildcards(authz):
    team = Relationship(PLAN, "viewer", SubjectSet("team:sales", "member"))
    await authz.write(team, "team:sales#member@user:o'b@example.com", "document:plan#blocked@user:eve")
    assert await authz.lookup_subjects("user", "view", PLAN) == Subjects(frozenset({"o'b@example.com"}))
    explanation = await authz.explain("user:o'b@example.com", "view", PLAN)
    assert explanation
    assert team in explanation.evidence
    assert not await authz.explain("user:zoe", "view", PLAN)
    await authz.write(Relationship(PLAN, "viewer", Everyone("user")))
    subjects = await authz.lookup_subjects("user", "view", PLAN)
    assert ("zoe" in subjects, "eve" in subjects, bool(subjects)) == (True, False, True)


def test_an_empty_list_of_ids_never_becomes_a_filter():
    authz = Client("127.0.0.1:1")  # nothing is sent
    for selection in (Match([], subject="user:ann"), Match(PLAN, subject=[])):
        with pytest.raises(TypeError, match="got 'list'"):
            authz.delete(selection)


@pytest.mark.parametrize("text", ["*", "", " ", "sales#member", "x#owner@user:eve", "x$level", "a\n", "a until 2030"])
def test_an_id_cannot_change_the_meaning_of_a_call(text):
    authz = Client("127.0.0.1:1")  # nothing is sent
    for call in (
        lambda: authz.write(f"document:plan#viewer@team:{text}"),
        lambda: authz.write(f"document:{text}#viewer@user:bob"),
        lambda: authz.check(f"user:{text}", "view", PLAN),
        lambda: authz.check("user:ann", "view", f"document:{text}"),
        lambda: authz.delete(Match(f"document:{text}")),
        lambda: authz.delete(Match(PLAN, subject=f"user:{text}")),
        lambda: authz.delete(Match(PLAN, relation=text)),
    ):
        with pytest.raises(InvalidReference):
            call()


async def test_a_change_is_atomic(authz):
    await authz.write(ANN_OWNS, Attribute(PLAN, "tags", [], str))
    handover = {"must_exist": ANN_OWNS, "delete": Match(PLAN, "owner"), "write": ["document:plan#owner@user:bob"]}
    await authz.apply(**handover, reason="Übergabe, 100 %")
    assert "Übergabe, 100 %" in (await authz.explain("user:bob", "view", PLAN)).text
    with pytest.raises(PreconditionFailed):
        await authz.apply(**handover)
    with pytest.raises(PreconditionFailed):
        await authz.apply(must_not_exist=[Match(PLAN, attribute="tags")], delete=Match("document", subject="user:bob"))
    assert (await authz.lookup_subjects("user", "view", PLAN)).ids == {"bob"}
    await authz.delete(Match(subject="user:bob"))
    assert not await authz.lookup_subjects("user", "view", PLAN)


async def test_a_relationship_holds_between_its_times(authz):
    hour = timedelta(hours=1)
    await authz.write(
        Relationship(PLAN, "viewer", "user:now", ends_at=hour),
        Relationship(PLAN, "viewer", "user:later", starts_at=datetime.now(UTC) + hour),
        Relationship(PLAN, "viewer", "user:ended", ends_at=-hour),
    )
    assert (await authz.lookup_subjects("user", "view", PLAN)).ids == {"now"}
    with pytest.raises(ValueError, match="no zone"):
        await authz.write(Relationship(PLAN, "viewer", "user:ann", ends_at=datetime.fromisoformat("2030-01-01")))


async def test_contexts_are_plain_values(authz):
    await authz.write(Attribute(PLAN, "level", 3))
    person = {"clearance": 3, "id": uuid4(), "seen": datetime.now(UTC), "roles": {"a"}, "boss": None}
    assert await authz.check("user:ann", "print", PLAN, context={"person": person})
    raised = [Attribute("document:new", "level", 4)]
    assert not await authz.check("user:ann", "print", "document:new", context={"person": person}, contextual=raised)
    assert await authz.check("user:ann", "view", PLAN, contextual=[ANN_OWNS])
    with pytest.raises(ValueError, match=r"context\.id: .* would be rounded"):
        await authz.check("user:ann", "print", PLAN, context={"id": 2**53 + 1})
    with pytest.raises(TypeError, match="contxt"):
        await authz.check("user:ann", "print", PLAN, contxt={})


def test_another_tenant_has_other_data(ringward_client, ringward_schema):
    other = ringward_client.using(tenant=uuid4().hex)
    other.write_schema(ringward_schema)
    other.write(ANN_OWNS)
    assert [each.check("user:ann", "view", PLAN) for each in (other, ringward_client)] == [True, False]


async def test_the_benchmark_measures_both_clients(ringward_address):
    assert list(await measure(ringward_address, rounds=1, calls=20)) == ["Client", "AsyncClient"]


async def test_an_excluded_user_is_in_no_spelling_among_the_subjects(authz):
    name = uuid4()
    public = Relationship("document:1", "viewer", Everyone("user"))
    await authz.write(public, "document:1#blocked@user:7", f"document:1#blocked@user:{name}", "document:2#owner@user:7")
    subjects = await authz.lookup_subjects("user", "view", "document:1")
    assert [each in subjects for each in ("7", 7, "user:7", name)] == [False] * 4
    assert [each in subjects for each in ("8", 8, "google:7")] == [True] * 3
    with pytest.raises(TypeError, match="got None"):
        assert None not in subjects
    owners = await authz.lookup_subjects("user", "view", "document:2")
    assert [each in owners for each in ("7", 7, "user:8")] == [True, True, False]
    with pytest.raises(InvalidReference, match="without its type"):
        assert "user:7" not in owners


async def test_a_sharing_dialog_reads_times_and_subject_sets_and_never_shortens(authz):
    end = datetime(2099, 1, 1, tzinfo=UTC)
    team, later = SubjectSet("team:sales", "member"), Relationship("document:plan", "viewer", "user:cy", starts_at=end)
    await authz.write("document:plan#viewer@user:ann", later, "document:other#viewer@user:ann")
    await authz.add(*(Relationship("document:plan", "viewer", each, ends_at=end) for each in ("user:ann", team)))
    assert await authz.relationships("document:plan", "viewer") == [
        Relationship("document:plan", "viewer", "user:ann"),
        Relationship("document:plan", "viewer", team, ends_at=end),
        later,
    ]
    assert [each.entity for each in await authz.relationships(subject="user:ann")] == [
        "document:plan",
        "document:other",
    ]
    assert (await authz.lookup_subjects("team", "view", "document:plan", relation="member")).ids == {"sales"}


async def test_a_dry_run_of_erase_names_the_bans(authz):
    await authz.write("document:1#owner@user:zoe", "document:2#blocked@user:zoe")
    result = await authz.erase("user:zoe", dry_run=True, keep_bans=True)
    assert (result.found, result.deleted, result.remaining) == (True, 1, ())
    assert [(ban.fact, ban.permission) for ban in result.bans] == [
        ("document:2#blocked@user:(erased)", "document.view")
    ]
    assert await authz.check("user:zoe", "view", "document:1")


async def test_erase_lifts_a_ban_only_on_request(authz, monkeypatch):
    monkeypatch.setattr("ringward.corrections.erasure.SETTLE_S", 0)
    await authz.write("document:2#blocked@user:zoe")
    with pytest.raises(PreconditionFailed, match=r"keep_bans.*lift_bans"):
        await authz.erase("user:zoe")
    assert (await authz.erase("user:zoe", lift_bans=True)).deleted == 1


def test_a_watch_without_a_schema_is_warned_of(ringward_client, caplog):
    commits = ringward_client.using(tenant="mistyped").watch(heartbeats=True)
    assert next(commits).snap_token
    commits.close()
    assert ["has no schema" in each for each in caplog.messages] == [True]


def test_expand_sends_the_depth_of_the_client(ringward_address):
    chain = "permission a = owner\npermission b = a\npermission c = b\npermission d = c"
    with Client(ringward_address, tenant="depths", depth=3) as client:
        client.write_schema(f"entity user {{}}\nentity document {{\nrelation owner @user\n{chain}\n}}")
        assert client.expand("c", PLAN).operator == "subjects"
        with pytest.raises(CallFailed, match="needs a depth of more than 3"):
            client.expand("d", PLAN)
