"""Fails where rules could not name a time zone: the image's build runs it with what is to be in the image."""

from __future__ import annotations

import sys

from ringward.model.errors import RuleFailed
from ringward.schema.rules.rules import Rule

ZONES = ("America/New_York", "Asia/Kolkata", "Europe/Berlin", "US/Pacific")  # the last is of Debian's tzdata-legacy


def main() -> None:
    """Evaluate a rule for each zone."""
    for zone in ZONES:
        try:
            Rule.compile("hour", {}, f"timestamp(0).getHours('{zone}') >= 0").evaluate({}, {})
        except RuleFailed as failure:
            sys.exit(str(failure))


if __name__ == "__main__":
    main()
