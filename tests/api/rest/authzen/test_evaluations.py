"""Evaluations and batches, and what they share with other calls."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from ringward.api.rest.authzen.evaluations import MAX_ITEMS
from ringward.api.settings import DecisionLogSettings, LimitSettings, OperationsSettings
from ringward.cluster.invoker.invoker import Invoker
from ringward.model.errors import Unavailable
from ringward.proto.base.v1 import service_pb2 as pb
from tests.api.rest.authzen.pdp import ask, entity, serving
from tests.support.eventually import eventually
from tests.support.rest import client_of

EXAMPLES = Path(__file__).parents[4] / "examples"
READ = ask("user:alice", "read", "record:record-1")
ARCHIVED = entity("record:record-2", status="archived")
ENDPOINTS = ("evaluation", "evaluations", "search/subject", "search/resource", "search/action")
PADDING = {"unknown": "x" * 20_000}  # a large request is read in a task, on a thread

CERTIFICATION = [
    (READ, True),
    (ask("user:alice", "write", "record:record-1"), True),
    (ask("user:bob", "read", "record:record-1"), True),
    (ask("user:bob", "write", "record:record-1"), False),
    (ask("user:alice", "write", ARCHIVED), False),
    (ask("user:alice", "write", entity("record:record-1", status="archived")), False),
    (ask(entity("user:bob", role="admin"), "write", ARCHIVED), True),
    (ask(entity("user:carol", role="admin"), "write", ARCHIVED), True),
    (ask("user:alice", {"name": "delete", "properties": {"soft": True}}, "record:record-1"), True),
    (ask("user:alice", {"name": "delete", "properties": {"soft": False}}, "record:record-1"), False),
    (ask(entity("user:alice", team=[1, {"a": None}]), "read", "record:record-1", context={"ip": "x"}, new=1), True),
]


def decisions(body):
    return [(each["decision"], each.get("context", {}).get("error", {}).get("status")) for each in body["evaluations"]]


async def test_a_misspelt_subject_type_does_not_escape_a_ban(pdp):
    await pdp.client.write_schema(
        "entity user {}\n"
        "entity doc { relation banned @user  attribute public boolean  permission view = public not banned }"
    )
    await pdp.client.write("doc:a#banned@user:eve", attributes=["doc:a$public|boolean:true"])
    request = ask("usr:eve", "view", "doc:a")
    assert decisions({"evaluations": [await pdp.ok("evaluation", request)]}) == [(False, 404)]
    assert decisions(await pdp.ok("evaluations", {"evaluations": [request]})) == [(False, 404)]
    assert await pdp.found("action", ask("usr:eve", None, "doc:a")) == []


async def test_the_certification_decisions_hold_alone_and_in_a_batch(pdp):
    for request, is_allowed in CERTIFICATION * 2:
        for body in (request, {**request, **PADDING}):
            assert await pdp.ok("evaluation", body) == {"decision": is_allowed}, request
        assert await pdp.ok("evaluations", {**request, "evaluations": []}) == {"decision": is_allowed}
    answer = await pdp.ok("evaluations", {"evaluations": [request for request, _ in CERTIFICATION]})
    assert answer == {"evaluations": [{"decision": is_allowed} for _, is_allowed in CERTIFICATION]}


async def test_a_repeated_evaluation_sees_a_write(pdp):
    request = ask("user:carol", "read", "record:record-1")
    assert await pdp.ok("evaluation", request) == {"decision": False}
    await pdp.client.write("record:record-1#reader@user:carol")
    assert await pdp.ok("evaluation", request) == {"decision": True}


async def test_items_inherit_or_replace_whole_members(pdp):
    items = [{}, {"subject": entity("user:carol")}, {"resource": {"type": "record", "id": "no id"}}, {}]
    defaults = ask(entity("user:carol", role="admin"), "write", ARCHIVED)
    answer = await pdp.ok("evaluations", {**defaults, "evaluations": items})
    assert decisions(answer) == [(True, None), (False, None), (False, 400), (True, None)]


@pytest.mark.parametrize("semantic", ["execute_all", "permit_on_first_permit"])
async def test_a_malformed_item_fails_the_whole_batch(pdp, semantic):
    defaults = {"subject": READ["subject"], "action": READ["action"], "options": {"evaluations_semantic": semantic}}
    whole = {"resource": READ["resource"]}
    for item, message in [
        ({}, "resource is missing"),
        ({"resource": {"id": "record-1"}}, "resource.type is missing"),
        ({**whole, "Subject": entity("user:eve")}, "the item has no field 'Subject'; did you mean 'subject'?"),
        ({"resouce": READ["resource"]}, "the item has no field 'resouce'"),
        ({**whole, "action": 7}, "action must be an object"),
        ({**whole, "contxt": {"hour": 9}}, "the request has no field 'contxt'"),
    ]:
        answer = await pdp.post("evaluations", {**defaults, "evaluations": [whole, item]})
        assert (answer.status, answer.body.startswith(f"evaluations[1]: {message}")) == (400, True), answer.body


async def test_semantics_end_the_batch(pdp):
    for semantic, actions, expected in [
        ("execute_all", ["write", "read", "write"], [False, True, False]),
        ("deny_on_first_deny", ["read", "write", "read"], [True, False]),
        ("deny_on_first_deny", ["read", "unknown", "read"], [True, False]),
        ("deny_on_first_deny", ["no name", "read"], [False]),
        ("permit_on_first_permit", ["unknown", "write", "read", "write"], [False, False, True]),
    ]:
        items = [{"action": {"name": name}} for name in actions]
        body = ask("user:bob", None, "record:record-1", evaluations=items, options={"evaluations_semantic": semantic})
        assert [decision for decision, _ in decisions(await pdp.ok("evaluations", body))] == expected


async def test_a_full_batch_keeps_its_order_and_a_larger_one_is_refused(pdp):
    items = [{"subject": entity("user:bob" if number % 7 else "user:eve")} for number in range(MAX_ITEMS)]
    answer = await pdp.ok("evaluations", {**READ, "evaluations": items})
    assert decisions(answer) == [(bool(number % 7), None) for number in range(MAX_ITEMS)]
    assert (await pdp.post("evaluations", {**READ, "evaluations": [*items, {}]})).status == 400
    items = [{"subject": entity("user:bob", n=number)} for number in range(100)]
    refused = await pdp.post("evaluations", {**READ, "context": {"large": "x" * 100_000}, "evaluations": items})
    assert (refused.status, "default context" in refused.body) == (400, True)


async def test_a_failure_is_never_a_plain_denial(pdp, monkeypatch):
    for request, status, named in [
        (ask("user:alice", "fly", "record:record-1"), 404, "'fly'"),
        (ask("user:alice", "read", "planet:mars"), 404, "'planet'"),
        (ask("user:a b", "read", "record:record-1"), 400, "subject.id"),
        (ask("user:alice", "can-read", "record:record-1"), 400, "action.name"),
    ]:
        for body in (request, {**request, **PADDING}):
            answer = await pdp.ok("evaluation", body)
            error = answer["context"]["error"]
            assert (answer["decision"], error["status"], named in error["message"]) == (False, status, True)
    await pdp.client.write("doc:1#viewer@user:alice")
    pay = ask("user:alice", "pay", "doc:1")
    assert (await pdp.post("evaluation", pay)).status == 400
    answer = await pdp.ok("evaluations", {**pay, "evaluations": [{}, {"context": {"amount": 3}}]})
    assert decisions(answer) == [(False, 400), (True, None)]

    def fail(*_):
        raise Unavailable("the store is away")

    monkeypatch.setattr(Invoker, "submit", fail)
    for endpoint in ("evaluation", "evaluations"):
        answer = await pdp.post(endpoint, {**READ, "evaluations": [{}]})
        assert (answer.status, answer.body) == (503, "the store is away")


async def test_malformed_requests_get_400_and_their_request_id(pdp):
    valid = json.dumps(READ)
    bodies = ["", "{", "[]", "{}", valid.replace('"user"', "1"), valid.replace('"type"', '"kind"')]
    bodies += [json.dumps({**READ, "context": []}), json.dumps({**READ, "resource": "record-1"})]
    cases = [*((body, "application/json") for body in bodies), (valid, "text/plain")]
    given_id = "a long id " * 30 + "!"
    for endpoint in ENDPOINTS:
        for body, kind in [*cases, (valid, "Application/JSON; charset=utf-8")]:
            headers = {"content-type": kind, "x-request-id": given_id}
            answer = await pdp.rest.call("POST", f"/access/v1/{endpoint}", data=body, headers=headers)
            expected = (200, dict) if "charset" in kind else (400, str)
            assert (answer.status, type(answer.body), answer.headers["x-request-id"]) == (*expected, given_id), body
    answer = await pdp.post("evaluations", {**READ, "options": {"evaluations_semantic": "some"}})
    assert (answer.status, "'some'" in answer.body) == (400, True)


async def test_the_path_names_the_tenant(pdp):
    await pdp.client.call("Tenancy.Create", pb.TenantCreateRequest(id="acme", name="acme"))
    assert (await pdp.post("evaluation", READ, base="/acme")).status == 404
    await pdp.client.write_schema("entity user {}\nentity record {\n relation read @user\n}", "acme")
    assert await pdp.ok("evaluation", READ, base="/acme") == {"decision": False}
    assert await pdp.ok("evaluation", READ, base="/t1") == {"decision": True}
    assert (await pdp.post("evaluation", READ, base="/a%20b")).status == 400


async def test_calls_are_limited_counted_and_logged(tmp_path):
    log = DecisionLogSettings(path=tmp_path / "log", sample_allowed=1.0)
    async with serving(decisions=log, operations=OperationsSettings(port=0)) as pdp:
        await pdp.ok("evaluation", READ, headers={"x-request-id": "single"})
        stopping = {"evaluations": [{}, {}], "options": {"evaluations_semantic": "permit_on_first_permit"}}
        await pdp.ok("evaluations", {**READ, **stopping}, headers={"x-request-id": "batch"})
        async with client_of(pdp.node.operations_url) as operations:
            assert 'rpc="access/v1/evaluation"' in (await operations.call("GET", "/metrics")).body
    records = [json.loads(line) for line in (tmp_path / "log").read_text().splitlines()]
    assert [record["request_id"] for record in records] == ["single", "batch"]
    async with serving(limits=LimitSettings(calls_per_s=3)) as pdp:
        for endpoint in ENDPOINTS:

            async def is_refused(endpoint=endpoint):
                answer = await pdp.post(endpoint, READ)
                return answer.status == 429 and "retry-after" in answer.headers

            await eventually(is_refused)


async def load_example(pdp, name):
    example = yaml.safe_load((EXAMPLES / name).read_text("utf-8"))
    await pdp.client.write_schema(example["schema"])
    await pdp.client.write(*example.get("relationships", ()), attributes=example.get("attributes", ()))
    return example


@pytest.mark.parametrize("name", ["authzen-todo.yaml", "authzen-gateway.yaml"])
async def test_the_examples_hold_over_authzen(pdp, name):
    example = await load_example(pdp, name)
    for check in (check for scenario in example["scenarios"] for check in scenario["checks"]):
        data = check.get("context", {}).get("data", {})
        resource = entity(check["entity"], **{key.removeprefix("resource_"): value for key, value in data.items()})
        for action, is_allowed in check["assertions"].items():
            assert await pdp.ok("evaluation", ask(check["subject"], action, resource)) == {"decision": is_allowed}


async def test_only_the_stored_attribute_makes_an_owner(pdp):
    await load_example(pdp, "authzen-todo.yaml")
    address = "ben@example.com"
    todo = entity("todo:1", ownerID=address, email=address)
    context = {
        "email": address,
        "resource_ownerID": "cleo@example.com",
        "attributes": [f"user:u3$email|string:{address}"],
    }
    request = ask(entity("user:u3", email=address), "can_update_todo", todo, context=context)
    assert await pdp.ok("evaluation", request) == {"decision": False}
    assert await pdp.found("subject", request) == ["u1", "u2"]
    await pdp.client.write(attributes=[f"user:u3$email|string:{address}", "user:u2$email|string:new@example.com"])
    assert await pdp.ok("evaluation", request) == {"decision": True}
    assert await pdp.found("subject", request) == ["u1", "u3"]


async def test_a_misspelt_default_context_fails_the_batch(pdp):
    misspelt = {"contxt": {"hour": 9}}
    assert (await pdp.post("evaluations", {**READ, **misspelt, "evaluations": [{}]})).status == 400
