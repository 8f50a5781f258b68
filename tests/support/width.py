"""Fixtures that make every check wide, and a company of nested groups."""

from contextlib import contextmanager, nullcontext

import pytest

from ringward.engine.check import pruning, reads, search, walk
from ringward.model.errors import AuthzError

COMPANY_SCHEMA = """
entity user {}
entity group {
  relation member @user @user:* @group#member
  relation suspended @user
  relation sub @group
  attribute open boolean
  permission active = (member or sub.active) not suspended
  permission visit = member or open
}
entity doc {
  relation viewer @user @group#member
  relation banned @group#member
  relation pardoned @user
  relation unit @group
  permission view = viewer not banned
  permission both = viewer and unit.member
  permission work = unit.active
  permission visit = unit.visit
  permission special = viewer not (viewer not pardoned)
}
"""


def company(levels, link="member@group:{}#member"):
    """Rows of a tree with ten children at each level: g has g0 to g9, and g0 has g00 to g09."""
    names = (f"g{number:0{level}}" for level in range(1, levels + 1) for number in range(10**level))
    return [f"group:{name[:-1]}#{link.format(name)}" for name in names]


@contextmanager
def all_wide():
    """Prunes every hop, and makes the fake stores cut each relation after its first subject."""
    with pytest.MonkeyPatch.context() as patch:
        for module in (pruning, search, walk):
            patch.setattr(module, "MAX_NARROW_WIDTH", 0)
        patch.setattr(search, "_MIN_BRANCHES", 0)
        patch.setattr(pruning, "_MIN_WIDTH_TO_READ", 0)
        patch.setattr(reads, "FIRST_SUBJECTS", 1)
        yield


@pytest.fixture(scope="module", params=[False, True], ids=["narrow", "wide"], autouse=True)
def is_wide(request):
    """Runs the tests of a module that imports it with the usual thresholds, and under ``all_wide``."""
    with all_wide() if request.param else nullcontext():
        yield request.param


def assert_same_results(searched, walked, unlimited):
    """Where the unpruned walk fails, a wide check may fail otherwise, or give its verdict at unlimited depth."""
    for found, expected, verdict in zip(searched, walked, unlimited, strict=True):
        if not search.MAX_NARROW_WIDTH and isinstance(expected.outcome, AuthzError):
            assert isinstance(found.outcome, AuthzError) or found.outcome is verdict.outcome
        else:
            assert str(found.outcome) == str(expected.outcome)
