"""The schema, ids and transports that tests of the API share."""

from __future__ import annotations

import pytest

from ringward.node.settings import GrpcTransport

SCHEMA = """
entity user {}

entity group {
  relation member @user @group#member
}

entity folder {
  relation parent @folder
  relation viewer @user @group#member
  permission view = viewer or parent.view
}

entity doc {
  relation parent @folder
  relation owner @user
  relation viewer @user @group#member
  relation blocked @user
  attribute public boolean
  attribute size integer
  permission view = (owner or viewer or parent.view or public) not blocked
  permission download = view and small(size)
}

rule small(size integer) {
  double(size) < context.data.limit
}
"""
ON_BOTH = [
    pytest.param(GrpcTransport.NATIVE, id="native", marks=pytest.mark.native),
    pytest.param(GrpcTransport.GRPCIO, id="grpcio"),
]
# UTF-16 would sort the last two the other way round, and a locale most of the others.
IDS = (
    "'",
    "/todos/{todoId}",
    "100%",
    "Zoe",
    "a|b=c",
    "jose\u0301",
    "josé",
    "o'brien@example.com",
    "{a,b}",
    "~",
    "山田",
)
