"""The schemas, rows and filters of random histories. They are few, so that calls often meet at a row."""

from ringward.model.attributes import Attribute
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.proto.base.v1 import base_pb2 as base
from ringward.schema.compiler import compile_schema
from ringward.storage.reads import AttributeFilter, TupleFilter

_SCHEMA = """
entity user {{
    attribute suspended boolean
    permission inactive = suspended
}}
entity group {{ relation member @user @group#member }}
entity doc {{
    relation parent @doc
    relation owner @user
    relation viewer {viewers}
    attribute size integer
    attribute note {note}
    {more}
    permission edit = owner not owner.inactive
    permission download = view and small(size)
}}
rule small(size integer) {{ double(size) {comparison} context.data.limit }}
"""
_VARIANTS = (
    (
        "@user @user:* @group#member",
        "string",
        "relation banned @user @group#member\npermission view = (edit or viewer or parent.view) not banned",
        "<",
    ),
    (
        "@user @group#member",
        "string",
        "relation banned @user\nattribute public boolean\npermission view = (viewer or public) not banned",
        "<",
    ),
    ("@user @user:*", "string[]", "attribute public boolean\npermission view = edit or viewer or parent.view", ">"),
)
SCHEMAS = {
    text: compile_schema(text)
    for viewers, note, more, comparison in _VARIANTS
    for text in [_SCHEMA.format(viewers=viewers, note=note, more=more, comparison=comparison)]
}
PERMISSIONS = ("view", "edit", "download")
DOCS = ("1", "2")
USERS = ("ann", "ben", "cyd")
ERASABLE = (*(EntityRef("user", name) for name in USERS), EntityRef("group", "dev"))

TUPLES = [
    RelationTuple.parse(text)
    for text in """
    doc:1#viewer@user:ann  doc:1#viewer@user:ben  doc:2#viewer@user:cyd  doc:1#viewer@user:*
    doc:1#viewer@group:dev#member  doc:2#viewer@group:ops#member  doc:2#parent@doc:1
    doc:1#owner@user:cyd  doc:2#owner@user:ann
    doc:1#banned@user:ann  doc:2#banned@user:ben  doc:1#banned@group:dev#member
    group:dev#member@user:ben  group:dev#member@user:cyd  group:ops#member@user:ann  group:ops#member@group:dev#member
    """.split()  # noqa: SIM905 - easier to read
]
ATTRIBUTES = [
    Attribute.parse(text)
    for text in (
        "doc:1$size|integer:1",
        "doc:1$size|integer:9",
        "doc:2$size|integer:9",
        "doc:2$public|boolean:true",
        "doc:2$public|boolean:false",
        "user:ann$suspended|boolean:true",
        "user:ann$suspended|boolean:false",
        "doc:1$note|string:draft",
        "doc:1$note|string:user:ann",
        "doc:1$note|string:ask user:ben first",
        "doc:2$note|string:cyd",
        "doc:2$note|string:user:ann and user:ben",
        "doc:1$note|string[]:draft,user:ann",
        "doc:2$note|string[]:final",
    )
]
# Every schema has the names in these filters.
NARROW_FILTERS = (
    TupleFilter("doc", ("1",)),
    TupleFilter("doc", ("1", "2"), "viewer"),
    TupleFilter("group", ("dev",)),
    TupleFilter(subject_type="user", subject_ids=("ann",)),
    TupleFilter(subject_type="group", subject_ids=("dev",), subject_relation="member"),
    AttributeFilter("doc", ("1",)),
    AttributeFilter("doc", ("1", "2"), ("note",)),
)
FILTERS = (*NARROW_FILTERS, TupleFilter("doc"), TupleFilter(subject_type="user"), AttributeFilter("doc"))


def filter_message(where):
    entity = base.EntityFilter(type=where.entity_type, ids=where.entity_ids)
    if isinstance(where, AttributeFilter):
        return base.AttributeFilter(entity=entity, attributes=where.names)
    subject = base.SubjectFilter(type=where.subject_type, ids=where.subject_ids, relation=where.subject_relation)
    return base.TupleFilter(entity=entity, relation=where.relation, subject=subject)
