"""Parts of the transport on grpc.aio; its calls are tested in ``tests/api`` and ``tests/cluster/peers``."""

from __future__ import annotations

from ringward.transport.grpcio import _texts


def test_binary_metadata_is_omitted() -> None:
    assert _texts((("a", "1"), ("b-bin", b"\0"))) == {"a": "1"}
