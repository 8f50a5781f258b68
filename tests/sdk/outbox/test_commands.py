"""Exit codes of the outbox's commands."""

import sqlite3
from argparse import Namespace
from unittest.mock import Mock

from ringward_client.outbox import commands


def test_an_error_of_the_database_is_a_failure_and_not_a_difference():
    delivery, errors = Mock(status=Mock(side_effect=sqlite3.OperationalError("no such table"))), []
    assert commands.run(delivery, Namespace(command="status", max_age=None), out=print, err=errors.append) == 2
    assert errors[0].endswith("OperationalError: no such table")
