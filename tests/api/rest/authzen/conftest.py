"""A node with the records of AuthZEN's certification, and documents for wildcards and failures."""

from __future__ import annotations

import pytest

from tests.api.rest.authzen.pdp import serving


@pytest.fixture
async def pdp():
    async with serving() as served:
        yield served
