"""``manage.py ringward``: delivers the outbox, shows its status, and reconciles."""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace
from typing import Any

from django.core.management.base import BaseCommand
from django.db import DEFAULT_DB_ALIAS

from ...django.outbox import delivery_of
from ...django.testing import may_deliver
from ...outbox import commands


class Command(BaseCommand):  # type: ignore[misc]  # Django has no types
    """The command ``manage.py ringward``."""

    help = "Keeps Ringward equal to the rows of declared models."
    requires_system_checks = ()  # each command verifies what it needs

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Add the subcommands."""
        parser.add_argument("--database", default=DEFAULT_DB_ALIAS, help="the database of the declared models")
        commands.add_arguments(parser)

    def handle(self, **options: Any) -> None:
        """Run the subcommand, and raise SystemExit unless it succeeds."""
        if options["command"] in ("deliver", "reconcile") and not may_deliver(options["database"]):
            return
        delivery = delivery_of(options["database"])
        if code := commands.run(delivery, Namespace(**options), out=self.stdout.write, err=self.stderr.write):
            sys.exit(code)
