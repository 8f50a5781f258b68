"""In random histories, every past answer is that of its moment, and an undo takes back exactly what it may."""

from collections import Counter

import pytest

from tests.history.clocked_node import clocked_node
from tests.history.incomplete_history import IncompleteHistory
from tests.history.questions import CAUSES, KINDS
from tests.history.random_history import RandomHistory
from tests.support.seeds import seeded

STEPS = 150
HISTORIES = 60
MAX_FURTHER_HISTORIES = 50
CASES = {
    *KINDS,
    *(f"refused: {cause}" for cause in CAUSES),
    *("allowed", "denied", "everyone is allowed", "by token", "a further page"),
    "answered with other rows than today's",
    "answered with another schema than today's",
    "answered after a start or end",
    "answered after an erasure",
    "answered across an erasure",
    "answered after the tenant's deletion",
    *("RESTORE", "REMOVE", "ENDED", "UNLISTED", "CHANGED", "SCHEMA", "nothing to undo", "an outdated plan"),
    "earlier times replace others",
    "a pending relationship is restored",
    "an earlier value is restored",
    "restored after garbage collection",
    "restored after a start or end",
    "an undo is undone",
    "several changes of a row are undone",
    "an erasure keeps a ban",
    "an erased subject stays away",
    "a redacted value stays away",
}
CASES_WITH_GAPS = {"entries are removed", "refused as incomplete", "UNKNOWN_TIMES", "earlier times replace others"}


@pytest.mark.extended
@pytest.mark.parametrize("store", ["sqlite", "postgres"])
@pytest.mark.parametrize(
    ("kind", "cases"),
    [
        pytest.param(RandomHistory, CASES, id="complete"),
        pytest.param(IncompleteHistory, CASES_WITH_GAPS, id="incomplete", marks=pytest.mark.extended),
    ],
)
async def test_past_answers_and_undos_agree_with_the_model(kind, cases, store, databases, rounds, capsys):
    seen = Counter()
    wanted = len(rounds(HISTORIES))
    for number in range(wanted + MAX_FURTHER_HISTORIES):
        # Go on until every case has occurred, so that no seed lets the test pass without one.
        if number >= wanted and cases.issubset(+seen):
            break
        capsys.readouterr()  # a failure shows only the steps of its own history
        async with clocked_node(databases if store == "postgres" else None) as node:
            await kind(node, seeded(f"{store} {number}"), seen).run(STEPS)
    assert cases - set(+seen) == set()
