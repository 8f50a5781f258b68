"""Finding the id of an erased subject in text and in decision records."""

import json

import pytest

from ringward.model.erasure import SubjectMentions
from ringward.model.tuples import EntityRef

UUID = "6f1c2d9e-3b7a-4c58-9e21-0a4d5f6b7c8d"


@pytest.mark.parametrize(
    ("id_", "text", "redacted"),
    [
        ("ann", "ann", "?"),
        ("ann", "ann left: user:ann, user:Ann, team:ann", "ann left: user:?, user:Ann, team:ann"),
        (
            "ann",
            "user:ann-marie user:ann:2 user:ann|2 doc:user:ann",
            "user:ann-marie user:ann:2 user:ann|2 doc:user:ann",
        ),
        ("ann@x.org", "For ann@x.org. Not jo.ann@x.org or ann@x.org.uk", "For ?. Not jo.ann@x.org or ann@x.org.uk"),
        ("ann", "doc:1#owner@user:ann.", "doc:1#owner@user:ann."),
        ("cn=ann", "user:cn=ann,ou=x and (user:cn=ann).", "user:cn=ann,ou=x and (user:?)."),
        ("neil@x.org", "o'neil@x.org and <neil@x.org>", "o'neil@x.org and <?>"),
        ("42", "doc:42#owner@user:42, user:421, superuser:42", "doc:42#owner@user:?, user:421, superuser:42"),
        (UUID, f"{UUID} {UUID}2 {UUID.upper()}", f"? {UUID}2 {UUID.upper()}"),
        ("zoë+1", "für user:zoë+1", "für user:?"),
    ],
)
def test_mentions_are_whole_ids_with_their_case(id_, text, redacted):
    mentions = SubjectMentions(EntityRef("user", id_))
    assert mentions.redact(text, "?") == redacted
    assert mentions.needle in json.dumps(text).lower()


@pytest.mark.parametrize(
    ("fields", "changed"),
    [
        ({"subject": "user:42"}, None),
        ({"subject": "user:42#friend"}, None),
        ({"entity": "user:42"}, None),
        ({"evidence": ["doc:42#owner@user:42"]}, {"evidence": ["doc:42#owner@user:?"]}),
        (
            {"evidence": [f"doc:42#parent@folder:{'a' * 32}", f"folder:{'a' * 32}#owner@user:42"]},
            {"evidence": [f"doc:42#parent@folder:{'a' * 32}", f"folder:{'a' * 32}#owner@user:?"]},
        ),
        ({"caller": {"key_id": "42"}}, {"caller": {"key_id": "?"}}),
        ({"context": {"data": {"floor": "42"}}}, {}),
    ],
)
def test_records_about_the_subject_are_removed_and_others_redacted(fields, changed):
    record = {"entity": "doc:42", "subject": "user:7", **fields}
    redacted = SubjectMentions(EntityRef("user", "42"), owns_caller=True).redact_record(json.dumps(record))
    assert (redacted and json.loads(redacted)) == (None if changed is None else record | changed)


@pytest.mark.parametrize(
    ("context", "is_masked"),
    [
        ({"tuples": [{"subject": {"type": "user", "id": "zoe"}}]}, True),
        ({"attributes": [{"value": {"data": ["zoe"]}}]}, True),
        ({"data": {"for": ["user:zoe"]}}, True),
        ({"data": {"for": "zoe"}}, True),
        ({"tuples": [{"relation": "zoe", "subject": {"type": "team", "id": "zoe"}}]}, False),
        ({"data": {"zoe": "Zoe", "of": {"type": "team", "id": "zoe"}}}, False),
    ],
)
def test_the_decision_of_another_loses_only_a_context_with_a_mention(context, is_masked):
    record = {"subject": "user:ann", "context": context}
    redacted = SubjectMentions(EntityRef("user", "zoe")).redact_record(json.dumps(record))
    assert json.loads(redacted) == ({"subject": "user:ann", "masked": True} if is_masked else record)


def test_evidence_is_redacted_in_ids_and_values_but_not_in_names():
    facts = ["doc:admin#admin@user:admin", "doc:1$admin|string[]:admin,admins", "user:admin$a|string:x,admin"]
    redacted = [SubjectMentions(EntityRef("user", "admin")).redact_fact(fact, "?") for fact in facts]
    assert redacted == ["doc:admin#admin@user:?", "doc:1$admin|string[]:?,admins", "user:?$a|string:x,admin"]


@pytest.mark.parametrize(("id_", "prefix"), [("kim", "user:"), ("zoe@ex.com", "user:"), ("zoe@ex.com", "")])
@pytest.mark.parametrize(
    "form",
    ["see by=% now", "%'s", "a,%,b", "(%)", "'%'", "<%>", "mailto:%", "申请人%已离职", "b@ex.com;%", "“%”", "?a=%&b"],
)
def test_punctuation_delimits_an_id_in_text(id_, prefix, form):
    redacted = SubjectMentions(EntityRef("user", id_)).redact(form.replace("%", prefix + id_), "?")
    assert redacted == form.replace("%", prefix + "?")


@pytest.mark.parametrize(
    ("id_", "text"),
    [
        ("zoe@ex.com", "o'zoe@ex.com,o\u2019zoe@ex.com,zoe@ex.com.au,ézoe@ex.com,idp|zoe@ex.com,team:zoe@ex.com"),
        ("christina.miller", "(christina.miller2)"),
        ("o", "user:o'shea, user:o\u0308, user:o=, ext-user:o"),
        ("张三", "(user:张三丰)"),
    ],
)
def test_a_longer_id_in_text_is_no_mention(id_, text):
    assert not SubjectMentions(EntityRef("user", id_)).occurs_in(text)


@pytest.mark.parametrize("other", ["zoe@ex.com,b", "cn=zoe@ex.com", "a,user:zoe@ex.com", "zoe@ex.com's"])
def test_punctuation_is_part_of_an_id_in_a_fact(other):
    reference = {"type": "user", "id": other}
    record = {
        "evidence": [f"doc:1#owner@user:{other} until 2099-01-01T00:00:00Z", f"user:{other}$city|string:Oslo"],
        "context": {"tuples": [{"subject": reference}], "data": {"for": reference}},
    }
    assert SubjectMentions(EntityRef("user", "zoe@ex.com")).redact_record(json.dumps(record)) == json.dumps(record)
