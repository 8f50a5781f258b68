"""A part of a request that does not reach the call is refused if it was a filter, and logged otherwise."""

import json
import re

import pytest
from google.protobuf.descriptor_pool import Default
from structlog.testing import capture_logs

from ringward.api import ignored_input
from ringward.api.rest.calls import parse_request
from ringward.api.rest.field_names import is_well_known, map_value_of, packed_type
from ringward.api.rest.synonyms import _SPELLINGS, restrictions_of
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
    return parse_request(rpc, (), json.dumps(body).encode(), query=query.encode())


def ignored(logs):
    return [each["part"] for each in logs if each["event"] == "a part of a request is ignored"]


LAB_IDS = {"type": "room", "ids": ["lab"]}
READS = [
    *(({name: "north-"}, "entity_id_prefix") for name in ("id_prefix", "idPrefix", "IDPrefix", "id-prefix", "prefix")),
    *(({name: "north-"}, "entity_id_prefix") for name in ("entityIdPrefix", "entity_id_prefx")),
    ({"filter": {**ROOMS, "entity_id_prefix": "n"}}, "entity_id_prefix"),
    ({"filter": {"entity": {"type": "room", "id_prefix": "n"}}}, "entity_id_prefix"),
    ({"options": {"idPrefix": "n"}}, "entity_id_prefix"),
    ({"filter": {"entity": LAB}}, "filter.entity.ids"),
    ({"filter": {**ROOMS, "id": "lab"}}, "filter.entity.ids"),
    ({"filter": {"subject": KIM}}, "filter.subject.ids"),
    ({"filter": {"subject": {"relaton": "member"}}}, "filter.subject.relation"),
    ({"filter": {"entity_type": "room"}}, "filter.entity.type"),
    ({"filter": {"relations": ["guest"]}}, "relations"),
    ({"filter": {"subjet": KIM}}, "filter.subject"),
    ({"relation": "guest"}, "relations"),
    ({"entity": "room:lab"}, "filter.entity"),
    ({"filter": ROOMS, "subject": "person:kim"}, "filter.subject"),
    ({"tuple_filter": ROOMS}, "filter.entity"),
    ({"fitler": ROOMS}, "filter"),
    ({"user_id": "kim"}, "filter.subject.ids"),
    ({"filter": {"user": "kim"}}, "filter.subject"),
    ({"filter": {"permission": "guest"}}, "relations"),
    *((body, "snap_token") for body in ({"at": "x"}, {"snapToken": "x"}, {"metadata": {"snap_token": "x"}})),
]


@pytest.mark.parametrize(
    ("call", "body", "meant"),
    [
        *((f"Relationships/{name}", body, meant) for name in ("Read", "Count") for body, meant in READS),
        *(("Feed/Watch", {name: "room"}, "entity_types") for name in ("entity_type", "entityTypes", "type", "types")),
        ("Feed/Watch", {"filter": ROOMS}, "entity_types"),
        ("Feed/Watch", {"relation": "guest"}, "relations"),
        ("Feed/Watch", {"since": "x"}, "snap_token"),
        ("Insight/History", {"kind": "schema"}, "kinds"),
        ("Insight/History", {"deleted": True}, "operation"),
        ("Insight/History", {"filter": {"subject": "person:kim"}}, "subject"),
        ("Insight/History", {"actor": "kim"}, "caller"),
        *((f"Insight/{name}", {"user": "person:kim"}, "subject") for name in ("History", "Decisions")),
        ("Inspect/ListIds", {"search": "n"}, "prefix"),
        ("Insight/Decisions", {"denied": True}, "can"),
        ("Insight/Decisions", {"permision": "enter"}, "permission"),
        ("Insight/CompareSchema", {"schemaVersion": "x"}, "schema_version"),
        ("Inspect/ListIds", {"id_prefix": "n"}, "prefix"),
        ("Backup/ListSchemas", {"schema_version": "x"}, "version"),
        ("Lookup/Subjects", {"relation": "member"}, "subject_reference.relation"),
        ("Erasure/Erase", {"dryRun": True}, "dry_run"),
        ("Erasure/Erase", {"keepBans": True}, "keep_bans"),
        ("Changes/Apply", {"notAfter": TIME}, "not_after"),
        ("Changes/Apply", {"must_exist": [GUEST]}, "preconditions"),
        ("Changes/Apply", {"relationships": [{"ends_at": TIME}, {"endsAt": TIME}]}, "relationships.ends_at"),
        ("Changes/Add", {"relationships": [{"startsAt": TIME}]}, "relationships.starts_at"),
    ],
)
def test_a_misspelt_filter_is_refused_with_the_right_name(call, body, meant):
    with pytest.raises(InvalidRequest, match=f"did you mean '{meant}'"):
        parse(call, body)


@pytest.mark.parametrize(
    ("call", "body", "query", "message"),
    [
        ("Feed/Watch", {"id_prefix": "n"}, "", "restricted only by entity_types, relations"),
        ("Lookup/Filter", {"scope": {"room": {"data": ["lab"]}}}, "", "no such option"),
        ("Insight/Decisions", {"can": "DENIED"}, "", "one of CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED, got 'DENIED'"),
        ("Insight/History", {"kinds": ["schema"]}, "", "kinds: expected one of HISTORY_KIND_"),
        ("Insight/History", {"operation": "delete"}, "", "operation: expected one of"),
        ("Relationships/Read", {}, "a=1&id_prefix=n", "send 'entity_id_prefix' in the body"),
        ("Relationships/Count", {}, "filter%5Bentity%5D%5Btype%5D=room", "send 'filter.entity.type'"),
        ("Feed/Watch", {}, "entity_types=room", "send 'entity_types'"),
        ("Erasure/Erase", {}, "dry_run", "send 'dry_run'"),
        ("Changes/Delete", {}, "dry_run=true", "no such option"),
        *(
            (f"Changes/{call}", {}, f"{name}={TIME}", f"send 'relationships.{field}'")
            for call in ("Apply", "Add")
            for name, field in (("ends_at", "ends_at"), ("endsAt", "ends_at"), ("starts_at", "starts_at"))
        ),
        ("Relationships/Read", {"pending": True}, "", "restricted only by"),
        ("Relationships/Read", {"filter": {"colour": "red"}}, "", "no field 'filter.colour'"),
        ("Relationships/Read", {"filter": {"active": False}}, "", "no field 'filter.active'"),
        ("Relationships/Read", {"filter": {"metadata": {"a": 1}}}, "", "no field 'filter.metadata.a'"),
        ("Relationships/Read", {"filter": {"x" * 999: 1}}, "", "no field 'filter.x{93}'"),
        ("Relationships/Read", {"filter": {"subject": {"type": "person", "name": "kim"}}}, "", "filter.subject.name"),
        ("Relationships/Read", {"filter": {"subject": {"type": "person"}, "user": "kim"}}, "", "filter.user"),
        ("Insight/History", {"filter": {"colour": "red"}}, "", "no field 'filter.colour'"),
    ],
)
def test_other_lost_filters_are_refused(call, body, query, message):
    with pytest.raises(InvalidRequest, match=message):
        parse(call, body, query)


@pytest.mark.parametrize(
    ("call", "body", "extra", "query"),
    [
        ("Relationships/Read", {"filter": ROOMS}, {"comment": "x", "id": 1, "request_id": "1", "limit": 9}, "_=1"),
        ("Relationships/Read", {}, {"id_prefix": "", "entity": {"type": ""}, "metadata": {"type": "job"}}, "prefix="),
        ("Relationships/Read", {"entity_id_prefix": "n"}, {"id_prefix": "n"}, "id_prefix=n"),
        ("Relationships/Read", {"filter": {"relation": "guest"}}, {"relation": "guest"}, ""),
        ("Feed/Watch", {"entity_types": ["room"]}, {"entity_type": "room", "heartbeats": True, "s": "x"}, ""),
        ("Insight/Decisions", {"can": "CHECK_RESULT_DENIED"}, {"denied": True}, ""),
        ("Erasure/Erase", {"dry_run": True}, {"dryRun": True, "keepBans": False}, "keep_bans=false"),
        ("Changes/Apply", {}, {"tenantId": "t1", "notAfter": None}, "trace=1"),
        ("Data/ReadRelationships", {"filter": ROOMS}, {"id_prefix": "n", "relation": "guest"}, "id_prefix=n"),
        ("Watch/Watch", {}, {"entity_type": "room"}, ""),
        ("Relationships/Read", {"filter": ROOMS}, {"filter": {**ROOMS, "_comment": "x", "comment": "x", "a": ""}}, ""),
        ("Relationships/Read", {"filter": {"entity": LAB_IDS}}, {"filter": {"entity": LAB_IDS | LAB}}, ""),
        ("Insight/History", {}, {"filter": {"//": "x", "a": {"b": None}}}, ""),
        ("Data/ReadRelationships", {"filter": ROOMS}, {"filter": {**ROOMS, "colour": ""}, "colour": "red"}, ""),
    ],
)
def test_harmless_extras_and_those_of_base_v1_change_nothing(call, body, extra, query):
    assert parse(call, body | extra, query) == parse(call, body)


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
def test_a_field_in_camel_case_is_refused_at_any_depth_if_it_selects_data_in_ringward_v1(name):
    rpc = RPCS[name]
    safeguards = [each.field for each in restrictions_of(rpc.descriptor.input_type)]
    for path in fields_of(rpc.request_type.DESCRIPTOR):
        field = path[-1]
        camel = re.sub("_(.)", lambda found: found[1].upper(), field.name)
        if camel in (field.name, field.json_name):
            continue
        parse_request(rpc, (), body_with(path, camel, None))
        body = body_with(path, camel, "x")
        is_option = isinstance(field.default_value, int | float) and not field.enum_type
        if name.startswith("/base.") or field.name == "tenant_id" or (is_option and field.name not in safeguards):
            parse_request(rpc, (), body)
        else:
            with pytest.raises(InvalidRequest, match=f"{camel}.*did you mean .*{field.name}'"):
                parse_request(rpc, (), body)


@pytest.mark.parametrize("question", ["read_relationships", "count_relationships"])
def test_a_nested_request_refuses_what_its_own_call_refuses(question):
    for body, _ in READS:
        with pytest.raises(InvalidRequest):
            parse("Past/Ask", {"time": TIME, question: body})
    with pytest.raises(InvalidRequest, match="send 'entity_id_prefix' in the body"):
        parse("Past/Ask", {"time": TIME, question: {}}, "id_prefix=n")
    parse("Past/Ask", {"time": TIME, question: {"entity_id_prefix": "n", "entityIdPrefix": "n"}}, "id_prefix=n")


async def test_a_node_refuses_a_nested_filter_or_token_in_camel_case(rest):
    pinned = {"metadata": {"depth": 5, "snapToken": "x"}}
    for path, body in [
        ("past", {"time": TIME, "count_relationships": {"filter": ROOMS, "entityIdPrefix": "n"}}),
        ("permissions/explain", CHECK | pinned),
        ("permissions/decide", {"items": [{"entity": LAB, "permission": "guest", "subject": KIM}], **pinned}),
    ]:
        answer = await rest.post(T1 + path, body)
        assert (answer.status, "did you mean" in str(answer.body)) == (400, True), path


def test_each_spelling_is_a_field_of_its_message():
    for type_name, spellings in _SPELLINGS.items():
        for path in filter(None, (path for each in spellings for path in (each.field, each.alternative))):
            message = packed_type(type_name)
            for name in path.split("."):
                assert name in message.fields_by_name, (type_name, path)
                message = message.fields_by_name[name].message_type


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
    lookup = {**CHECK, "entity_type": "room", "entity": None}
    calls = [
        (T1 + "permissions/check", CHECK, {"ringward-reason": "false", "x-request-id": "1", "x-other": "1"}, None),
        (T1 + "permissions/check", {**CHECK, "snap_token": "x"}, {}, "the field snap_token"),
        (T1 + "permissions/check", {**CHECK, "tenant_id": "t2"}, {}, "the field tenant_id"),
        (T1 + "permissions/check?depth=9", CHECK, {}, "the query parameter depth"),
        (T1 + "permissions/check", CHECK, {"Ringward-Tenant": "t2"}, "the header ringward-tenant"),
        (T1 + "permissions/check", CHECK, {"ringward-reason": "1"}, "the value of the header ringward-reason"),
        (T1 + "permissions/check", CHECK, {"x-request-id": "x" * 999}, "the value of the header x-request-id"),
        (T1 + "permissions/explain", {**CHECK, "paths": "ALL"}, {}, "the value of paths"),
        (T1 + "permissions/lookup-entity", {**lookup, "scope": {"rom": {"data": ["a"]}}}, {}, "the scope rom"),
        (
            T1 + "permissions/expand",
            {"metadata": {}, "entity": LAB, "permission": "guest", "arguments": [{}]},
            {},
            "the field arguments",
        ),
        (T1 + "data/relationships/read", {"metadata": {}, "filter": {}, "limit": 1}, {}, "the field limit"),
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
        await write(b"\n\x02t2", metadata=[("ringward-change-reasn", "audit")])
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
