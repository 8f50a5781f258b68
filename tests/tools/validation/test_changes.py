"""Scenarios that apply atomic changes."""

from __future__ import annotations

import pytest

from tests.support.validation_files import SMALL, run, write

MOVING = SMALL.replace(
    "scenarios:\n",
    """scenarios:
  - name: handing over
    changes:
      - require: [doc:1#viewer@user:1]
        delete: [doc:1#viewer]
        write: [doc:1#viewer@user:2]
      - forbid: [doc:1#viewer]
        write: [doc:1#viewer@user:3]
        expect: precondition_failed
    subject_filters:
      - {entity: doc:1, subject_reference: user, assertions: {view: ["2"]}}
  - name: again
    changes:
      - forbid: [doc:1#viewer@user:2]
""",
)


def test_changes_are_seen_by_their_own_scenario_only(tmp_path):
    result = run(write(tmp_path, MOVING))
    assert result.exit_code == 0, result.output
    assert "success: forbid doc:1#viewer; write doc:1#viewer@user:3 (precondition_failed)" in result.stdout
    assert "SUCCESS: 5 of 5" in result.stdout


@pytest.mark.parametrize(
    ("old", "new", "code", "message"),
    [
        ("precondition_failed", "applied", 1, "actual:   precondition failed: doc:1#viewer must not exist"),
        ("precondition_failed", "applied", 1, "f.yaml:16: handing over: forbid doc:1#viewer;"),
        ("forbid: [doc:1#viewer]", "require: [doc:1#viewer]", 1, "actual:   applied"),
        ("forbid: [doc:1#viewer]", "forbid: [doc:1#veiwer]", 1, "unknown relation 'veiwer'"),
        ("precondition_failed", "fails", 2, "expected applied or precondition_failed, got 'fails'"),
        ("forbid: [doc:1#viewer@user:2]", "expect: applied", 2, "a change needs require"),
        ("write: [doc:1#viewer@user:2]", "write: [doc:1#viewer]", 2, "changes[0].write[0]: expected type:id"),
    ],
)
def test_unexpected_result_or_invalid_change_is_reported(tmp_path, old, new, code, message):
    result = run(write(tmp_path, MOVING.replace(old, new)))
    assert result.exit_code == code
    assert message in result.output
