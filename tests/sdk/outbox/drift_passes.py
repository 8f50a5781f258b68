"""Runs the search for drift step by step."""

import pytest

from ringward_client.outbox import drift, tables
from tests.support.patience import NEVER_S

LIMITS = {"_PAGE_SIZE": 2, "_PAUSE_S": 0, "_PAUSE_PER_STEP": 0, "_REST_S": 0, "_STATEMENT_TIMEOUT_S": NEVER_S}


@pytest.fixture(autouse=True)
def small_pages_without_pauses(monkeypatch):
    for name, value in LIMITS.items():
        monkeypatch.setattr(drift, name, value)


def step(outbox, *, shard=False):
    drift.compare_next_page(outbox._delivery, shard=shard)
    with outbox._database.transaction() as transaction:
        return tables.progress_of(transaction)[0]


def drift_after_pass(outbox, **options):
    assert any(not step(outbox, **options).scan for _ in range(100))
    return {*outbox.status().drift}
