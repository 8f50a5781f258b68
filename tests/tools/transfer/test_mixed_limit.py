"""Mixed rows that exceed a node's limit for one transaction stop an import and a repair."""

import sqlite3
from contextlib import closing

import pytest

from tests.support.commands import node
from tests.tools.transfer.crossed_crews import SCHEMA, SPLIT
from tests.tools.transfer.input_files import empty, file, lines, stored

__all__ = ("empty",)

pytestmark = pytest.mark.slow

OLD = "shed:a#opener@user:old"
ROWS = [("x" * 128, f"{number:u>128}") for number in range(16_000)]  # over 4 MiB


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    with node(tmp_path_factory.mktemp("node"), "--server-max-request-memory=48MiB") as (_, found):
        yield found


def importing():
    return "import", file(lines("shed:a#opener@user:zoe", *(f"crew:{crew}#member@user:{user}" for crew, user in ROWS)))


def repairing():
    with closing(sqlite3.connect("app.db")) as app, app:
        app.execute("CREATE TABLE t (id, member, opener)")
        app.executemany("INSERT INTO t VALUES (?, ?, NULL)", ROWS)
        app.execute("INSERT INTO t VALUES ('a', NULL, 'old'), ('a', NULL, 'zoe')")
    templates = "--row=crew:{id}#member@user:{member}", "--row=shed:{id}#opener@user:{opener}"
    return "reconcile", "app.db", "--query=SELECT * FROM t", *templates, "--settle=0", "--repair"


@pytest.mark.parametrize("command", [importing, repairing])
def test_neither_they_nor_the_grants_are_written(empty, command):
    empty("schema", "write", "-", stdin=SCHEMA)
    empty("data", "write", OLD)
    report = empty(*command(), code=2).stderr
    assert SPLIT in report
    assert "server.max_request_memory" in report
    assert stored(empty) == [OLD]


@pytest.mark.parametrize("command", [importing, repairing])
def test_an_empty_tenant_takes_them_in_batches_only_on_request(empty, command):
    empty("schema", "write", "-", stdin=SCHEMA)
    words = command()
    assert SPLIT in empty(*words, code=2).stderr
    assert stored(empty) == []
    empty(*words, SPLIT)
    assert len(stored(empty)) > len(ROWS)
