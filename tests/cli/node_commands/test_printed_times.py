"""Options take the times that commands print, and select the change beside them."""

import json
import re
import time
from datetime import UTC, datetime

import click
import pytest

from ringward.cli.arguments import MOMENT, TIME
from ringward.model.errors import InvalidRequest
from ringward.model.periods import parse_relationship
from tests.support.undo_lines import printed_id

ANN = "document:plan#owner@user:ann"


@pytest.fixture
def undo(ringward):
    """The words that undo the newest change, a write of ``ANN``."""
    return ("undo", "--request-id", printed_id(ringward("data", "write", ANN).stderr), "--yes")


def test_a_time_of_the_history_selects_its_entry(ringward, undo):
    line = ringward("history", ANN).stdout
    printed = line.split()[0]
    result = ringward("history", "--since", printed, "--until", printed)
    assert (result.stdout, result.stderr) == (line, "")
    ringward("check", ANN, "--as-of", printed)
    ringward("explain", ANN, "--at", printed)
    assert "1 removed" in ringward(*undo, "--since", printed, "--until", printed).stdout


def test_a_time_without_its_decimals_does_not_cut_off_changes_silently(ringward, undo):
    (entry,) = json.loads(ringward("history", ANN, "--json").stdout)
    second = entry["time"][:19]
    advice = f"use --until {entry['time']} to include them"
    assert advice in ringward("history", ANN, "--until", f"{second}Z").stderr
    assert advice in ringward(*undo, "--until", f"{second}Z", code=2).stderr
    assert "has no change" in ringward(*undo, "--until", f"{second}.000000Z", code=2).stderr
    assert "1 removed" in ringward(*undo, "--until", "9999-12-31T23:59:59Z").stdout


def test_a_rounded_time_includes_its_change(ringward, undo):
    printed = re.search(r"since (\d+ \w+ \d+ [\d:]+ UTC)", ringward("explain", ANN).stdout)[1]
    assert ANN in ringward("history", "--since", printed, "--until", printed).stdout
    ringward("check", ANN, "--as-of", printed)
    assert "1 removed" in ringward(*undo, "--since", printed, "--until", printed).stdout


@pytest.mark.parametrize(
    "text",
    [
        *("2026-03-02T09:30:00.000000Z", "2026-03-02 09:30:00 UTC", "2026-03-02 09:30:00 +0000 UTC"),
        *("2 Mar 2026 09:30 UTC", "2 Mar 2026 09:30:00 UTC", "2026-03-02 10:30:00+01:00", "2026-03-02 10:30:00 +0100"),
        *("20260302T0930Z", "2026-W10-1t09:30z", "2026-03-02_09:30:00,000000000+00"),
    ],
)
def test_every_printed_form_is_accepted_everywhere(text):
    expected = datetime(2026, 3, 2, 9, 30, tzinfo=UTC)
    assert TIME(text) == MOMENT(text) == expected
    assert parse_relationship(f"{ANN} from {text} until 1 Jan 2030").period.starts_at == expected.timestamp()


@pytest.mark.parametrize(
    "rest", [" 17.45", "T17,45Z", "T17.45Z", "T17:45.30Z", "T17:45:30:12Z", "T17:451Z", "T17:45+05.30", "+01:00"]
)
def test_a_time_that_would_be_misread_is_refused(rest):
    for kind in (TIME, MOMENT):
        with pytest.raises(click.BadParameter, match="expected a time"):
            kind(f"2026-03-02{rest}")
    with pytest.raises(InvalidRequest):
        parse_relationship(f"{ANN} until 2026-03-02{rest}")


@pytest.fixture
def _in_berlin(monkeypatch):
    with monkeypatch.context() as patched:
        patched.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("_in_berlin")
def test_a_local_time_that_the_clocks_repeat_or_skip_gets_a_warning(ringward):
    twice = "occurs twice, since the clocks change; it is taken as 2025-10-26T00:30:00Z"
    assert twice in ringward("history", "--since", "2025-10-26 02:30").stderr
    assert "does not exist" in ringward("history", "--since", "2025-03-30 02:30").stderr
    for text in ("2025-10-26 03:00", "2025-10-26 02:30+01:00"):
        assert not ringward("history", "--since", text).stderr
