"""A question is refused if dropping an unknown field could lose a part of its context."""

import json

import pytest

from ringward.api.rest.authzen.reader import context_of
from ringward.api.rest.json_form import from_json
from ringward.model.errors import InvalidRequest
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.replay.record_reader import RecordReader

NAMES = ("Check", "BulkCheck", "Expand", "LookupEntity", "LookupSubject", "SubjectPermission")
QUESTIONS = [getattr(pb, f"Permission{name}Request") for name in NAMES]
ROWS = [{"relation": "banned"}]


def valued(kind="Boolean", **members):
    return {"context": {"attributes": [{"value": {"@type": f"type.googleapis.com/base.v1.{kind}Value", **members}}]}}


def read(body, kind=pb.PermissionCheckRequest):
    return from_json(json.dumps(body).encode(), kind)


def replay(body, folder):
    (folder / "log").write_text(json.dumps({"entity": "a:1", "permission": "p", "subject": "b:1", **body}) + "\n")
    return list(RecordReader([str(folder / "log")], tenant="", default_tenant="t1"))


@pytest.mark.parametrize(
    ("body", "name"),
    [
        *((valued(**{name: False}), name) for name in ("value", "Data", "boolValue")),
        (valued("StringArray", values=["kp"], data=[]), "values"),
        *(({"context": {name: ROWS}}, name) for name in ("tupels", "relationships", "attrs", "bans")),
        ({"context": {"country": "kp"}}, "country"),
        ({"context": {"attributes": [{"attribute_name": "closed"}]}}, "attribute_name"),
        ({"context": {"tuples": [{"subject": {"relaton": "member"}}]}}, "relaton"),
    ],
)
def test_an_unknown_value_inside_a_context_is_refused(body, name, tmp_path):
    for kind in QUESTIONS:
        with pytest.raises(InvalidRequest, match=f"context.* has no field '{name}'"):
            read(body, kind)
    with pytest.raises(UnusableFile, match=f"has no field '{name}'"):
        replay(body, tmp_path)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *((name, {"tuples": ROWS}) for name in ("contxt", "Context", "ctx")),
        *((name, {"is_open": False}) for name in ("context_data", "context.data", "data")),
        ("contextual_tuples", ROWS),
        ("tuple", "room:lab#banned@person:kim"),
    ],
)
def test_an_unknown_field_that_could_hold_a_context_is_refused(name, value):
    for kind in QUESTIONS:
        for body in ({name: value}, {"metadata": {name: value}}):
            with pytest.raises(InvalidRequest, match=f"has no field '{name}', which may be meant for the context"):
                read(body, kind)


def test_an_item_of_a_bulk_check_cannot_have_a_context():
    with pytest.raises(InvalidRequest, match=r"items\[0\] has no field 'context'"):
        read({"items": [{"context": {"tuples": ROWS}}]}, pb.PermissionBulkCheckRequest)
    read({"items": [{"context": {"tuples": []}, "metadata": {"depth": 5}}]}, pb.PermissionBulkCheckRequest)


@pytest.mark.parametrize(
    "body",
    [
        valued(),
        valued(comment="open", value=None),
        {"context": {"relationships": [], "_comment": "x"}},
        {"context_id": "1", "attempt": 2, "is_retry": False, "ctx": {}, "_notes": ["x"]},
        {"subject": {"relations": "many"}, "entity": {"type": "room"}, "scope": {"room": {"data": ["a"]}}},
    ],
)
def test_blanks_comments_scalars_and_the_parts_of_other_questions_are_dropped(body):
    for kind in QUESTIONS:
        read(body, kind)


def test_a_record_may_have_the_objects_of_a_log_shipper(tmp_path):
    assert len(replay({"kubernetes": {"pod": "a"}}, tmp_path)) == 1


def test_authzen_refuses_only_misspelt_contexts_and_properties():
    for body in ({"contxt": {"a": 1}}, {"resource": {"propertes": {"a": 1}}}):
        with pytest.raises(InvalidRequest, match="did you mean"):
            context_of(body)
    assert not context_of({"content": {"a": 1}, "contexts": 2, "resource": {"owner": {"a": 1}}}).data
