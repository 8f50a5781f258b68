"""Reading a list from nodes of which some lack Ringward's own service."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc
import pytest

from ringward.convert import tuple_to_proto
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1.service_pb2 import RelationshipReadResponse
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsResponse
from ringward.tools.client.connection import CallFailed, NodeAccess, connected
from ringward.tools.client.data_text import DataPattern
from ringward.tools.client.pages import read_items
from tests.support.patience import PATIENCE_S

ROW = RelationTuple.parse("document:1#owner@user:ann")
OWNERS = DataPattern("document", relation="owner")


@contextmanager
def node_with(*own_pages):
    """Yield a client of a server that answers UNIMPLEMENTED after these pages, but always serves Permify's API."""
    remaining = list(own_pages)

    def read(_request, context):
        if not remaining:
            context.abort(grpc.StatusCode.UNIMPLEMENTED, "unknown service")
        return remaining.pop(0).SerializeToString()

    def read_tuples(_request, _context):
        return RelationshipReadResponse(tuples=[tuple_to_proto(ROW)]).SerializeToString()

    methods = (("ringward.v1.Relationships", "Read", read), ("base.v1.Data", "ReadRelationships", read_tuples))
    handlers = [
        grpc.method_handlers_generic_handler(service, {name: grpc.unary_unary_rpc_method_handler(answer)})
        for service, name, answer in methods
    ]
    with ThreadPoolExecutor(1) as threads:
        server = grpc.server(threads, handlers)
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            with connected(NodeAccess(f"127.0.0.1:{port}", timeout_s=PATIENCE_S)) as node:
                yield node
        finally:
            server.stop(None).wait()


def test_a_node_without_the_service_is_read_through_permifys_api():
    with node_with() as node:
        assert list(read_items(node, OWNERS)) == [Relationship(ROW)]


def test_a_missing_service_on_a_later_page_fails_instead_of_repeating_items():
    first = ReadRelationshipsResponse(relationships=[{"tuple": tuple_to_proto(ROW)}], continuous_token="more")
    with node_with(first) as node:
        items = read_items(node, OWNERS)
        assert next(items) == Relationship(ROW)
        with pytest.raises(CallFailed) as failed:
            next(items)
    assert failed.value.code is grpc.StatusCode.UNIMPLEMENTED
