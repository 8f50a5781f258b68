"""A store in which ann may view a document through a group, and a pipeline over it."""

import pytest

from ringward.cluster.tenants.index import loaded_tenant
from tests.support.pipeline import pipeline, storage

__all__ = ("pipeline", "storage")


@pytest.fixture(autouse=True)
def only_rows_take_memory(monkeypatch):
    """These tests have budgets of a few rows."""
    monkeypatch.setattr(loaded_tenant, "TENANT_BYTES", 0)
