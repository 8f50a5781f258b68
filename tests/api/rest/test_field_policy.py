"""A part of a request that does not reach the call is refused, unless Permify's API can drop it safely."""

import json
import re

import pytest
from google.protobuf.descriptor_pool import Default
from structlog.testing import capture_logs

from ringward.api import ignored_input
from ringward.api.rest.calls import parse_request
from ringward.api.rest.field_names import is_well_known, map_value_of
from ringward.api.services import Rpc
from ringward.model.errors import InvalidRequest
from ringward.proto.served import SERVICE_FILES
from tests.support.rest import node_serving_all

RPCS = {
    rpc.name: rpc
    for file in SERVICE_FILES
    for service in file.services_by_name.values()
    for rpc in map(Rpc.of, service.methods)
}
ROOMS = {"entity": {"type": "room"}}
LAB, KIM = {"type": "room", "id": "lab"}, {"type": "person", "id": "kim"}
GUEST = {"entity": LAB, "relation": "guest", "subject": KIM}
CHECK = {"metadata": {"depth": 5}, "entity": LAB, "permission": "guest", "subject": KIM}
EVALUATION = {"resource": LAB, "action": {"name": "guest"}, "subject": KIM}
TIME = "2030-01-01T00:00:00Z"
T1 = "/v1/tenants/t1/"


@pytest.fixture(autouse=True)
def no_earlier_warnings(monkeypatch):
    monkeypatch.setattr(ignored_input, "_warnings", ignored_input._WarningLog())


@pytest.fixture
async def rest(tmp_path):
    async with node_serving_all(tmp_path) as rest:
        await rest.post(T1 + "schemas/write", {"schema": "entity person {}\nentity room {\n relation guest @person\n}"})
        await rest.post(T1 + "data/write", {"metadata": {}, "tuples": [GUEST]})
        yield rest


def parse(call, body, query=""):
    rpc = RPCS.get(f"/ringward.v1.{call}") or RPCS[f"/base.v1.{call}"]
    path = [("tenant_id", "t1")] if "tenant_id" in rpc.request_type.DESCRIPTOR.fields_by_name else []
    return parse_request(rpc, path, json.dumps(body).encode(), query=query.encode())


def ignored(logs):
    return [each["part"] for each in logs if each["event"] == "a part of a request is ignored"]


LAB_IDS = {"type": "room", "ids": ["lab"]}


@pytest.mark.parametrize(
    ("call", "body", "message"),
    [
        ("Relationships/Read", {"limit": 9}, "^ReadRelationshipsRequest has no field 'limit'"),
        ("Relationships/Read", {"_comment": None}, "has no field '_comment'"),
        ("Relationships/Read", {"filter": {"entity": LAB}}, "filter.entity has no field 'id'; did you mean 'ids'"),
        ("Relationships/Read", {"filter": {"x" * 999: 1}}, "no field 'x{100}'"),
        ("Erasure/Erase", {"dry_run": True, "dryRun": True}, "no field 'dryRun'; did you mean 'dry_run'"),
        ("Changes/Add", {"relationships": [{}, {"until": TIME}]}, r"relationships\[1\] has no field 'until'"),
        ("Past/Ask", {"count_relationships": {"id_prefix": "n"}}, "count_relationships has no field 'id_prefix'"),
        ("Lookup/Subjects", {"relation": "member"}, "has no field 'relation'"),
        ("Insight/Decisions", {"can": "DENIED"}, "one of CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED, got 'DENIED'"),
        ("Insight/History", {"kinds": ["schema"]}, "kinds: expected one of HISTORY_KIND_"),
        ("Insight/Explain", {"paths": "ALL"}, "paths: expected one of"),
    ],
)
def test_ringward_v1_names_an_unknown_field_and_its_place(call, body, message):
    with pytest.raises(InvalidRequest, match=message):
        parse(call, body)


@pytest.mark.parametrize(("query", "name"), [("dry_run", "dry_run"), ("trace=1&a=2", "trace")])
def test_ringward_v1_refuses_a_query_string(query, name):
    with pytest.raises(InvalidRequest, match=f"the query string has '{name}'"):
        parse("Changes/Delete", {}, query)


@pytest.mark.parametrize("call", ["Data/Delete", "Data/Write", "Schema/Write", "Tenancy/Delete"])
def test_a_write_of_base_v1_refuses_a_query_string(call):
    with pytest.raises(InvalidRequest, match="the query string has 'dry_run'"):
        parse(call, {}, "dry_run=true")


@pytest.mark.parametrize(
    ("call", "body", "extra", "query"),
    [
        ("Data/ReadAttributes", {"metadata": {}}, {"metadata": {"depth": 5, "schema_version": "x"}, "pageSize": 1}, ""),
        ("Watch/Watch", {}, {"metadata": {"depth": 5}, "filter": {"entity": {"type": "", "ids": []}}}, ""),
        ("Permission/Check", CHECK, {"scope": {}, "attempt": 2, "tenantId": "t1"}, "trace=1"),
        ("Data/ReadRelationships", {"filter": ROOMS}, {"filter": {**ROOMS, "colour": ""}, "colour": None}, ""),
        ("Data/ReadRelationships", {"filter": ROOMS}, {"filter": {**ROOMS, "//": "x", "a": {"b": None}}}, ""),
    ],
)
def test_base_v1_drops_harmless_extras(call, body, extra, query):
    assert parse(call, body | extra, query) == parse(call, body)


@pytest.mark.parametrize(
    ("call", "body", "query", "name"),
    [
        ("Data/ReadRelationships", {"filter": ROOMS, "relation": "guest"}, "", "relation"),
        ("Data/ReadRelationships", {"filter": {}, "tuple_filter": ROOMS}, "", "tuple_filter.entity.type"),
        ("Data/ReadRelationships", {"filter": {}, "metadata": {"id_prefix": "n"}}, "", "metadata.id_prefix"),
        ("Data/ReadAttributes", {"filter": ROOMS}, "id=lab", "id"),
        ("Watch/Watch", {"entity_type": "room"}, "", "entity_type"),
        ("Watch/Watch", {}, "entity_type=room", "entity_type"),
        ("Permission/LookupSubject", {"scope": {"person": {"data": ["kim"]}}}, "", "scope.person.data"),
        ("Permission/LookupEntity", {"filter": "north-"}, "", "filter"),
        ("Permission/LookupEntity", {}, "trace=1&scope=room:lab", "scope"),
        ("Tenancy/List", {"filter": {"name": "trial"}}, "", "filter.name"),
    ],
)
def test_base_v1_refuses_a_filter_or_a_scope_that_it_would_ignore(call, body, query, name):
    with pytest.raises(InvalidRequest, match=f"has (no field )?'{name}'"):
        parse(call, body, query)


NO_ROOMS, NO_PEOPLE = {"type": "room", "ids": []}, {"type": "person", "ids": []}
LEFT_OUT = {"type": "", "ids": []}


def deletes_with(kind, where):
    yield "Data/Delete", {"tuple_filter": {}, "attribute_filter": {}, kind: where}
    if kind == "tuple_filter":
        yield "Data/DeleteRelationships", {"filter": where}
    for call in ("Changes/Delete", "Restrictions/PlanDelete", "Preview/PreviewDelete"):
        yield call, {"filters": [{"tuple": GUEST}, {kind: where}]}


@pytest.mark.parametrize(
    ("kind", "where", "name"),
    [
        ("tuple_filter", {"entity": NO_ROOMS}, "entity.ids"),
        ("tuple_filter", {"entity": {"type": "room", "ids": None}, "relation": "guest"}, "entity.ids"),
        ("tuple_filter", {"entity": NO_ROOMS, "subject": {"type": "person"}}, "entity.ids"),
        ("tuple_filter", {"entity": LEFT_OUT, "subject": NO_PEOPLE}, "subject.ids"),
        ("attribute_filter", {"entity": NO_ROOMS, "attributes": ["open"]}, "entity.ids"),
        ("attribute_filter", {**ROOMS, "attributes": []}, "attributes"),
    ],
)
def test_a_delete_of_an_empty_list_is_refused(kind, where, name):
    for call, body in deletes_with(kind, where):
        with pytest.raises(InvalidRequest, match=rf"filter\.{name} is empty"):
            parse(call, body)


@pytest.mark.parametrize(
    ("kind", "where"),
    [
        ("tuple_filter", ROOMS),
        ("tuple_filter", {**ROOMS, "relation": "guest", "subject": LEFT_OUT}),
        ("tuple_filter", {"entity": NO_ROOMS, "subject": {"type": "person", "ids": ["kim"]}}),
        ("tuple_filter", {"entity": LAB_IDS, "subject": NO_PEOPLE}),
        ("tuple_filter", {"entity": None, "subject": {"type": "person"}}),
        ("attribute_filter", {"entity": LEFT_OUT, "attributes": []}),
        ("attribute_filter", {"entity": LAB_IDS, "attributes": []}),
    ],
)
def test_an_empty_list_leaves_a_part_of_a_delete_out(kind, where):
    for call, body in deletes_with(kind, where):
        assert parse(call, body).tenant_id == "t1"


async def test_a_node_deletes_nothing_for_an_empty_list_or_another_tenant(rest):
    await rest.post("/v1/tenants/create", {"id": "t2", "name": "t2"})
    for method, path, body in [
        ("POST", T1 + "data/delete", {"tuple_filter": {"entity": NO_ROOMS}, "attribute_filter": {}}),
        ("POST", T1 + "changes/delete", {"filters": [{"tuple_filter": {"entity": NO_ROOMS}}]}),
        ("POST", T1 + "changes/apply", {"deletes": [{"tuple_filter": {"entity": NO_ROOMS}}]}),
        ("POST", T1 + "data/delete", REVOCATION | {"tenant_id": "t2"}),
        ("POST", T1 + "data/delete", REVOCATION | {"tenantId": "t2"}),
        ("POST", T1 + "changes/delete", {"filters": [{"tuple": GUEST}], "tenant_id": "t2"}),
        ("POST", T1 + "permissions/check", CHECK | {"tenant_id": "t2"}),
        ("POST", T1 + "permissions/check", CHECK | {"metadata": {"depth": 5, "tenant_id": "t2"}}),
        ("POST", T1 + "permissions/check", CHECK | {"tenant": "t2"}),
        ("POST", T1 + "permissions/check?scope=room:hall", CHECK),
        ("DELETE", "/v1/tenants/t1", {"id": "t2"}),
    ]:
        assert (await rest.call(method, path, json=body)).status == 400, body
    assert (await rest.post(T1 + "permissions/check", CHECK | {"tenant_id": "t1"})).body["can"].endswith("ALLOWED")


REVOCATION = {"tuple_filter": {"entity": LAB_IDS}, "attribute_filter": {}}


@pytest.mark.parametrize("call", [name[9:] for name, rpc in RPCS.items() if rpc.writes and name.startswith("/base.")])
def test_permifys_writes_accept_the_metadata_of_other_calls_and_comments(call):
    for extra in [
        {"metadata": {"snap_token": "x", "schema_version": "", "depth": 20}},
        {"metadata": {"snapToken": "x", "schemaVersion": "", "other": None}},
        {"snap_token": "x", "schema_version": "", "_comment": "x"},
    ]:
        assert parse(call, {"metadata": {}} | extra) == parse(call, {"metadata": {}})
    assert parse(call, {"metadata": None}) == parse(call, {})


@pytest.mark.parametrize(
    ("call", "body", "extra"),
    [
        ("Data/Delete", REVOCATION, {"metadata": {"schema_version": "x"}}),
        ("Data/Delete", REVOCATION, {"metadata": []}),  # PHP's empty map
        ("Data/WriteRelationships", {"tuples": [GUEST]}, {"attributes": [], "context": {}}),
        ("Data/Write", {"tuples": [GUEST]}, {"tuples": [GUEST | {"entity": LAB | {"relation": ""}, "//": "x"}]}),
    ],
)
def test_permifys_writes_accept_fields_that_cannot_change_them(call, body, extra):
    assert parse(call, body | extra) == parse(call, body)


@pytest.mark.parametrize(
    ("call", "body", "name"),
    [
        *(("Data/Delete", {"tuple_filter": {"entity": LAB | {"id": id_}}}, "id") for id_ in ("lab", "", None, [])),
        ("Data/Delete", {"tuple_filter": {"depth": 1}}, "depth"),
        ("Data/Delete", {"subject_id": ""}, "subject_id"),
        ("Data/Delete", {"metadata": {"snap_token": "", "dry_run": True}}, "metadata"),
        ("Data/Delete", {"metadata": "x"}, "metadata"),
        ("Data/DeleteRelationships", {"filter": {"subject": KIM}}, "id"),
        ("Data/WriteRelationships", {"attributes": [{}]}, "attributes"),
        ("Data/Write", {"tuples": [GUEST | {"ends_at": TIME}]}, "ends_at"),
        ("Data/Write", {"tuples": [GUEST | {"active": False}]}, "active"),
        ("Data/Write", {"metadata": {"tenant_id": "t2"}}, "tenant_id"),
        ("Schema/PartialWrite", {"schema_version": "x"}, "schema_version"),
        ("Schema/PartialWrite", {"metadata": {"version": "x"}}, "version"),
        ("Changes/Delete", {"metadata": {}}, "metadata"),
    ],
)
def test_a_write_refuses_a_field_whose_loss_could_change_it(call, body, name):
    with pytest.raises(InvalidRequest, match=f"has no field '{name}'"):
        parse(call, body)


async def test_a_delete_with_metadata_revokes_and_is_logged(rest):
    with capture_logs() as logs:
        answer = await rest.post(T1 + "data/delete", REVOCATION | {"metadata": {"snap_token": "x"}})
    assert (answer.status, ignored(logs)) == (200, ["the field metadata"])
    assert (await rest.post(T1 + "permissions/check", CHECK)).body["can"] == "CHECK_RESULT_DENIED"


def fields_of(message, above=()):
    """Yield the path to each field of a message, at any depth, as a tuple of descriptors."""
    for field in message.fields:
        yield (*above, field)
        held = field.message_type
        if held and field not in above and not is_well_known(held) and not map_value_of(field):
            yield from fields_of(held, (*above, field))


def body_with(path, name, value):
    body = {name: value}
    for field in reversed(path[:-1]):
        body = {field.name: [body] if field.is_repeated else body}
    return json.dumps(body).encode()


@pytest.mark.parametrize("name", RPCS)
def test_only_base_v1_drops_a_field_in_camel_case_at_any_depth(name):
    rpc = RPCS[name]
    for path in fields_of(rpc.request_type.DESCRIPTOR):
        field = path[-1]
        camel = re.sub("_(.)", lambda found: found[1].upper(), field.name)
        if camel in (field.name, field.json_name):
            continue
        body = body_with(path, camel, "x")
        if name.startswith("/base."):
            parse_request(rpc, (), body)
        else:
            with pytest.raises(InvalidRequest, match=f"no field '{camel}'; did you mean"):
                parse_request(rpc, (), body)


async def test_a_node_refuses_a_nested_filter_or_token_in_camel_case(rest):
    pinned = {"metadata": {"depth": 5, "snapToken": "x"}}
    for path, body in [
        ("past", {"time": TIME, "count_relationships": {"filter": ROOMS, "entityIdPrefix": "n"}}),
        ("permissions/explain", CHECK | pinned),
        ("permissions/decide", {"items": [{"entity": LAB, "permission": "guest", "subject": KIM}], **pinned}),
    ]:
        answer = await rest.post(T1 + path, body)
        assert (answer.status, "did you mean" in str(answer.body)) == (400, True), path


async def test_a_node_refuses_lost_filters_and_changes_nothing(rest):
    for path, body in [
        ("relationships/list", {"filter": ROOMS, "id_prefix": "north-"}),
        ("relationships/list?entity_id_prefix=north-", {"filter": ROOMS}),
        ("relationships/list", {"filter": {**ROOMS, "colour": "red"}}),
        (f"changes/add?ends_at={TIME}", {"relationships": [{"tuple": {**GUEST, "entity": {**LAB, "id": "b"}}}]}),
        ("feed/watch", {"entity_type": "room"}),
        ("erasures", {"subject": KIM, "dryRun": True}),
        ("changes/delete?dry_run=true", {"filters": [{"tuple": GUEST}]}),
    ]:
        assert (await rest.post(T1 + path, body)).status == 400
    assert (await rest.post(T1 + "relationships/count", {"filter": ROOMS, "entity_id_prefix": ""})).body["count"] == "1"


@pytest.mark.parametrize("path", ["data/relationships/read", "data/attributes/read"])
async def test_permifys_reads_refuse_an_unknown_key_in_their_filter(rest, path):
    async def read(where):
        return await rest.post(T1 + path, {"metadata": {}, "filter": where})

    for where, hint in (
        ({"entity": LAB}, "'filter.entity.id', so it cannot filter by it; did you mean 'ids'?"),
        ({"entitiy": {"type": "room"}}, "did you mean 'entity'?"),
        ({"colour": False}, "'filter.colour'"),
    ):
        response = await read(where)
        assert response.status == 400
        assert hint in response.body["details"][0]["metadata"]["explanation"]
    assert (await read({"entity": {"type": "room", "id": ""}, "_comment": "all"})).status == 200


async def test_a_node_answers_and_logs_each_ignored_part_once(rest):
    calls = [
        (T1 + "permissions/check", CHECK, {"ringward-reason": "false", "x-request-id": "1", "x-other": "1"}, None),
        (T1 + "permissions/check", {**CHECK, "snap_token": "x"}, {}, "the field snap_token"),
        (T1 + "permissions/check?depth=9", CHECK, {}, "the query parameter depth"),
        (T1 + "permissions/check", CHECK, {"Ringward-Tenant": "t2"}, "the header ringward-tenant"),
        (T1 + "permissions/check", CHECK, {"ringward-reason": "1"}, "the value of the header ringward-reason"),
        (T1 + "permissions/check", CHECK, {"x-request-id": "x" * 999}, "the value of the header x-request-id"),
        (
            T1 + "permissions/expand",
            {"metadata": {}, "entity": LAB, "permission": "guest", "arguments": [{}]},
            {},
            "the field arguments",
        ),
        (T1 + "data/relationships/read", {"metadata": {}, "filter": {}, "pageSize": 1}, {}, "the field pageSize"),
        (T1 + "schemas/list?page_size=1", {}, {}, "the query parameter page_size"),
        ("/access/v1/evaluation", EVALUATION, {}, None),
        ("/access/v1/evaluation", {**EVALUATION, "evaluations": [{}]}, {}, "the member evaluations"),
        ("/access/v1/evaluation", {**EVALUATION, "subject": {**KIM, "role": "a"}}, {}, "the member subject.role"),
        ("/access/v1/evaluations", {**EVALUATION, "evaluations": [{}], "options": {}}, {}, None),
        ("/access/v1/evaluations", {**EVALUATION, "options": {"semantic": "a"}}, {}, "the member options.semantic"),
        ("/access/v1/search/action", {**EVALUATION, "action": None, "page": {"size": 1}}, {}, "the member page.size"),
        ("/access/v1/search/subject", EVALUATION, {}, "the member subject.id"),
    ]
    for path, body, headers, part in calls:
        with capture_logs() as logs:
            statuses = [(await rest.post(path, body, headers=headers)).status for _ in range(2)]
        assert (statuses, ignored(logs)) == ([200, 200], [part] if part else []), (path, body)


async def test_an_unknown_header_of_a_grpc_write_is_logged(channel):
    write = channel.unary_unary("/base.v1.Tenancy/Create")
    with capture_logs() as logs:
        await write(b"\n\x02t2", metadata=[("ringward-change-reasn", "audit"), ("ringward-knows-renames", "true")])
    assert ignored(logs) == ["the header ringward-change-reasn"]


def test_warnings_are_limited_for_an_hour_and_show_no_values(monkeypatch):
    with capture_logs() as logs:
        for number in range(3 * ignored_input.MAX_WARNINGS):
            parse("Schema/List", {f"extra_{number}" + "x" * 999: "secret"})
    assert len(logs) == ignored_input.MAX_WARNINGS + 1
    assert max(map(len, ignored(logs))) < 200
    assert "secret" not in str(logs)
    monkeypatch.setattr(ignored_input, "monotonic", lambda: float("inf"))
    with capture_logs() as logs:
        parse("Schema/List", {"pageSize": 1})
    assert [each["hint"] for each in logs] == ["did you mean page_size?"]


def test_the_refusal_of_a_delete_names_the_key_of_its_metadata_that_is_the_cause():
    rpc = Rpc.of(Default().FindMethodByName("base.v1.Data.Delete"))
    with pytest.raises(InvalidRequest, match="has no field 'metadata', and its 'dry_run' cannot be ignored"):
        parse_request(rpc, {}, b'{"metadata": {"snap_token": "", "dry_run": true}}')


def test_a_delete_does_not_succeed_without_its_filter_in_camel_case():
    rpc = Rpc.of(Default().FindMethodByName("base.v1.Data.Delete"))
    body = b'{"tuple_filter": {}, "attribute_filter": {"entity": {"type": "doc"}}, "tupleFilter": %b}'
    assert parse_request(rpc, {}, body % b"{}").attribute_filter.entity.type == "doc"
    with pytest.raises(InvalidRequest, match=r"tupleFilter.*tuple_filter"):
        parse_request(rpc, {}, body % b'{"entity": {"type": "doc"}}')
