"""Requests that are encoded by hand equal those that protobuf builds."""

from hypothesis import example, given
from hypothesis import strategies as st

from ringward.convert import attribute_to_proto, tuple_to_proto
from ringward.model.attributes import Attribute
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.client.change_request import write_request

# Lengths from 128 and from 16 384 on take another byte.
TEXTS = st.builds(str.__mul__, st.text(max_size=3), st.sampled_from([1, 20, 64, 128]))


@example([RelationTuple("doc", "a" * 20_000, "owner", "user", "a")])
@given(st.lists(st.builds(RelationTuple, *[TEXTS] * 6), max_size=4))
@example([RelationTuple("doc", "é" * length, "owner", "user", "a" * length) for length in range(200)])
def test_a_write_request_has_its_items_in_order(rows):
    attribute = Attribute.parse("doc:1$size|integer:3")
    assert write_request("t1", [attribute, *map(Relationship, rows)], "v1") == pb.DataWriteRequest(
        tenant_id="t1",
        metadata=pb.DataWriteRequestMetadata(schema_version="v1"),
        tuples=map(tuple_to_proto, rows),
        attributes=[attribute_to_proto(attribute)],
    )
