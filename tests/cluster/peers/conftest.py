"""Both carriers of gRPC at the peer port, and nodes that have different ones."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.needs import require_native
from tests.support.peers import CARRIERS, Carrier

_PAIRS = [
    (Carrier.NATIVE, Carrier.NATIVE),
    (Carrier.GRPCIO, Carrier.GRPCIO),
    pytest.param((Carrier.NATIVE, Carrier.GRPCIO), marks=pytest.mark.extended),
    pytest.param((Carrier.GRPCIO, Carrier.NATIVE), marks=pytest.mark.extended),
]


@pytest.fixture(params=_PAIRS, ids=lambda pair: f"{pair[0].value}-asked-by-{pair[1].value}")
def carriers(request: pytest.FixtureRequest) -> Iterator[None]:
    """What carries gRPC in ``tests/support/peers.py``; a module of tests that talk over a socket asks for it."""
    if Carrier.NATIVE in request.param:
        require_native()
    CARRIERS.serving, CARRIERS.asking = request.param
    yield
    CARRIERS.serving = CARRIERS.asking = Carrier.NATIVE
