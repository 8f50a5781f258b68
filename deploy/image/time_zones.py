"""Checks that rules can use named time zones; the image's build runs it on the files that go into the image."""

from __future__ import annotations

import sys

from ringward.model.errors import RuleFailed
from ringward.schema.rules.rules import Rule

ZONES = ("America/New_York", "Asia/Kolkata", "Europe/Berlin", "US/Pacific")  # Debian has the last in tzdata-legacy


def main() -> None:
    """Evaluate a rule for each zone, and exit with the error of the first that fails."""
    for zone in ZONES:
        try:
            Rule.compile("hour", {}, f"timestamp(0).getHours('{zone}') >= 0").evaluate({}, {})
        except RuleFailed as failure:
            sys.exit(str(failure))


if __name__ == "__main__":
    main()
