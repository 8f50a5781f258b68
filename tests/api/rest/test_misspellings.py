"""A question is refused if dropping a misspelt field would lose a part of its context."""

import json

import pytest
from structlog.testing import capture_logs

from ringward.api.rest import field_policy
from ringward.api.rest.authzen.reader import context_of
from ringward.api.rest.json_form import from_json
from ringward.insight.replay.record_reader import RecordReader
from ringward.model.errors import InvalidRequest
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.insight_pb2 import Decision
from ringward.proto.ringward.v1.lookup_pb2 import FilterRequest
from ringward.text.documents import UnusableFile

NAMES = ("Check", "BulkCheck", "Expand", "LookupEntity", "LookupSubject", "SubjectPermission")
QUESTIONS = [*(getattr(pb, f"Permission{name}Request") for name in NAMES), FilterRequest, Decision]
ROWS = [{"relation": "banned"}]


def valued(kind="Boolean", **members):
    return {"context": {"attributes": [{"value": {"@type": f"type.googleapis.com/base.v1.{kind}Value", **members}}]}}


def read(body, kind=pb.PermissionCheckRequest):
    return from_json(json.dumps(body).encode(), kind)


@pytest.mark.parametrize(
    ("body", "meant"),
    [
        *((valued(**{name: True}), "data") for name in ("value", "Data", "dtaa", "boolValue")),
        (valued("StringArray", values=["kp"], data=[]), "data"),
        *(({"context": {name: ROWS}}, "tuples") for name in ("tupels", "tuple", "relationships", "contextualTuples")),
        *(({"context": {name: ROWS}}, "attributes") for name in ("atributes", "atribute", "attrs")),
        ({"context": {"Data": {"hour": 9}}}, "data"),
        ({"context": {"attributes": [{"attribute_name": "closed"}]}}, "attribute"),
        ({"context": {"tuples": [{"subject": {"relaton": "member"}}]}}, "relation"),
        *(({name: {"tuples": ROWS}}, "context") for name in ("contxt", "Context", "ctx")),
        ({"contextual_tuples": ROWS, "context": {"data": {"hour": 9}}}, "context.tuples"),
        *(({name: {"hour": 9}}, "context.data") for name in ("context_data", "contextData", "context.data")),
    ],
)
def test_a_misspelt_field_is_refused(body, meant, tmp_path):
    for kind in QUESTIONS:
        with pytest.raises(InvalidRequest, match=f"did you mean '{meant}'"):
            read(body, kind)
    (tmp_path / "log").write_text(json.dumps({"entity": "a:1", "permission": "p", "subject": "b:1", **body}) + "\n")
    with pytest.raises(UnusableFile, match=f"did you mean '{meant}'"):
        list(RecordReader([str(tmp_path / "log")], tenant="", default_tenant="t1"))


def test_an_item_of_a_bulk_check_cannot_have_a_context():
    with pytest.raises(InvalidRequest, match=r"items\[0\] has no field 'context'"):
        read({"items": [{"context": {"tuples": ROWS}}]}, pb.PermissionBulkCheckRequest)
    read({"items": [{"context": {"tuples": []}}]}, pb.PermissionBulkCheckRequest)


@pytest.mark.parametrize(
    "body",
    [
        valued(),
        valued(comment="open", value=None),
        valued(data=False, value=False),
        {"context": {"metadata": {"a": 1}, "date": "today", "relationships": [], "trace_id": "1"}},
        {"content": {"data": "text"}, "context_id": "1", "ctx": {"trace": "1"}, "attributes": ["red"]},
        {"subject": {"relations": "many"}},
    ],
)
def test_omitted_values_and_other_unknown_fields_are_accepted(body):
    read(body)


@pytest.mark.parametrize("body", [{"context": {"country": "kp"}}, {"data": {"country": "kp"}}])
def test_data_that_no_rule_will_see_is_logged_once(body):
    field_policy._warn_once.cache_clear()
    with capture_logs() as logs:
        read(body)
        read(body)
    assert ["rules see only context.data" in each["event"] for each in logs] == [True]


def test_authzen_refuses_only_misspelt_contexts_and_properties():
    for body in ({"contxt": {"a": 1}}, {"resource": {"propertes": {"a": 1}}}):
        with pytest.raises(InvalidRequest, match="did you mean"):
            context_of(body)
    assert not context_of({"content": {"a": 1}, "contexts": 2, "resource": {"owner": {"a": 1}}}).data
