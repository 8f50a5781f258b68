"""A database that hangs while its machine still answers keepalive probes."""

import os
import signal
from contextlib import closing
from unittest.mock import patch

import pytest

from ringward.tools.transfer import slow_queries
from ringward.tools.transfer.permify import database
from ringward.tools.transfer.permify.database import PermifyDatabase, PermifyUnavailable
from ringward.tools.transfer.reconcile.database import open_database

pytestmark = pytest.mark.slow

SESSION = "SELECT pid FROM pg_stat_activity WHERE application_name = 'ringward import' AND datname = current_database()"


def test_a_round_gives_up_a_silent_connection_and_the_next_opens_another(permify, permify_uri, tenant):
    with closing(PermifyDatabase(permify_uri)) as opened:
        opened.connect()
        ((pid,),) = permify.fetch(SESSION)
        os.kill(pid, signal.SIGSTOP)
        try:
            with patch.object(database, "_BEGIN_TIMEOUT_S", 0.05), pytest.raises(PermifyUnavailable), opened.snapshot():
                pass
            with opened.snapshot() as snapshot:
                assert tenant in snapshot.tenants()
        finally:
            os.kill(pid, signal.SIGCONT)


def test_a_slow_query_gives_a_warning_and_its_result(permify_uri):
    sql = "SELECT 1 AS id FROM pg_sleep(0.1)"
    with closing(open_database(permify_uri)) as opened, opened.snapshot():
        opened.columns(sql)
        with patch.object(slow_queries, "_WARN_AFTER_S", 0), patch.object(slow_queries, "_log") as log:
            assert [*opened.rows(sql, {})] == [("1",)]
    assert "has not answered" in log.warning.call_args.args[0]
