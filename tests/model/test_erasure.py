"""Finding the id of an erased subject in text and in decision records."""

import json

import pytest

from ringward.model.erasure import SubjectMentions
from ringward.model.tuples import EntityRef

UUID = "6f1c2d9e-3b7a-4c58-9e21-0a4d5f6b7c8d"


@pytest.mark.parametrize(
    ("id_", "text", "redacted"),
    [
        ("ann", "Ann left; planned with ann-marie and ann@x.org", "? left; planned with ann-marie and ann@x.org"),
        ("ann@x.org", "cc:ANN@x.org. Not jo.ann@x.org or ann@x.org.uk", "cc:?. Not jo.ann@x.org or ann@x.org.uk"),
        ("42", "doc:42#owner@user:42, user:421, superuser:42", "doc:42#owner@user:?, user:421, superuser:42"),
        (UUID, f"home-{UUID.upper()}_old", "home-?_old"),
        ("zoë+1", "für Zoë+1", "für ?"),
    ],
)
def test_mentions_are_whole_ids_in_any_case(id_, text, redacted):
    mentions = SubjectMentions(EntityRef("user", id_))
    assert mentions.redact(text, "?") == redacted
    assert mentions.needle in json.dumps(text).lower()


@pytest.mark.parametrize(
    ("fields", "changed"),
    [
        ({"subject": "user:42"}, None),
        ({"subject": "user:42#friend"}, None),
        ({"entity": "user:42"}, None),
        ({"context": {"tuples": [{"subject": {"type": "user", "id": "42"}}]}}, None),
        ({"context": {"data": {"on_behalf": ["user:42"]}}}, None),
        ({"evidence": ["doc:42#owner@user:42"]}, {"evidence": ["doc:42#owner@user:?"]}),
        ({"caller": {"key_id": "42"}}, {"caller": {"key_id": "?"}}),
        ({"context": {"data": {"floor": "42"}}}, {}),
    ],
)
def test_records_about_the_subject_are_removed_and_others_redacted(fields, changed):
    record = {"entity": "doc:42", "subject": "user:7", **fields}
    redacted = SubjectMentions(EntityRef("user", "42")).redact_record(json.dumps(record))
    assert (redacted and json.loads(redacted)) == (None if changed is None else record | changed)
