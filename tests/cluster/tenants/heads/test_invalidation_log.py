"""The log reports every relevant change, and no other one while it has room."""

from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.cluster.tenants.heads import invalidation_log
from ringward.cluster.tenants.heads.invalidation_log import InvalidationLog, LogBudget
from ringward.engine.decisions import ANY_ENTITY, holders_key
from ringward.model.attributes import Attribute
from ringward.model.tuples import RelationTuple
from ringward.storage.versions import Versions


def log_of(*steps):
    log = InvalidationLog()
    for rows in steps:
        tuples = [(*RelationTuple.parse(row), 1, 0) for row in rows if "$" not in row]
        log.advance(Versions(tuples, [(*Attribute.parse(row), 1, 0) for row in rows if "$" in row]))
    return log


def is_unchanged(log, step, entity="doc:1"):
    return log.is_unchanged(step, [entity], "user:ann", ["parent"])


@pytest.mark.parametrize(
    ("change", "is_relevant"),
    [
        ("doc:1#viewer@user:ann", True),
        ("doc:1#viewer@user:bob", False),
        ("doc:1#viewer@group:1#member", True),
        ("doc:1#parent@folder:1", True),
        ("doc:1$public|boolean:true", True),
    ],
)
def test_a_change_is_relevant_to_checks_that_can_see_it(change, is_relevant):
    log = log_of([change])
    assert is_unchanged(log, 0) == is_unchanged(log, 0, ANY_ENTITY) != is_relevant
    assert is_unchanged(log, 0, "doc:2")
    assert is_unchanged(log, 0, "group:1")
    assert (log.last_change("doc:1"), log.last_change("doc:2")) == (1, 0)


@pytest.mark.parametrize("is_recorded", [False, True])
def test_a_gap_invalidates_everything_until_its_entities_are_recorded(is_recorded):
    log = InvalidationLog()
    first, second = log.open_gap(), log.open_gap()
    log.record_entities(["doc:2"])
    log.close_gap(second, is_recorded=True)
    assert [is_unchanged(log, step) for step in (0, 1, 2)] == [False, True, True]
    assert log.last_change("doc:1") == first
    log.close_gap(first, is_recorded=is_recorded)
    assert (is_unchanged(log, 0), log.last_change("doc:1")) == (is_recorded, 0 if is_recorded else first)
    for key in ("doc:2", ANY_ENTITY, holders_key("doc", "viewer@user", "user:ann")):
        assert [is_unchanged(log, step, key) for step in (1, 2)] == [False, True]


def test_a_closed_log_vouches_for_no_earlier_step():
    log = log_of(["doc:1#viewer@user:ann"])
    log.close()
    assert not is_unchanged(log, 0)


@given(st.lists(st.sets(st.integers(0, 5), max_size=3), max_size=8), st.integers(1, 20) | st.just(1_000))
def test_a_full_log_forgets_only_that_entities_are_unchanged(steps, max_keys):
    with patch.object(invalidation_log, "MAX_KEYS", max_keys):
        log = log_of(*([f"doc:{number}#viewer@user:ann" for number in step] for step in steps))
    assert len(log._changes) <= max_keys
    for number in range(6):
        last = max((step for step, changed in enumerate(steps, 1) if number in changed), default=0)
        assert log.last_change(f"doc:{number}") >= last
        first_valid = next(step for step in range(log.step + 1) if is_unchanged(log, step, f"doc:{number}"))
        assert first_valid == last if max_keys == 1_000 else first_valid >= last


def test_logs_share_their_memory_by_the_age_of_changes(monkeypatch):
    monkeypatch.setattr(invalidation_log, "MAX_KEYS", 1_000)
    budget = LogBudget()
    busy, *others = logs = [InvalidationLog(budget) for _ in range(2_000)]
    for number, log in enumerate([*others, *[busy] * 100]):
        log.advance(Versions([("doc", str(number), "owner", "user", "ann", "", number + 1, 0)]))
        others[0].close()
    assert sum(len(log._changes) for log in logs) == 1_000
    assert [is_unchanged(log, 0, "doc:other") for log in (others[1], others[-1], busy)] == [False, True, True]
