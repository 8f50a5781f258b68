"""``ringward reconcile`` never takes the twin of a wanted row for a stray, since deleting one deletes both."""

import sqlite3
from contextlib import closing
from functools import partial

import pytest

from ringward.tools.client.connection import NodeAccess, connected
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.reconcile.sides import TenantSide
from tests.support.filled_nodes import command, rows_of
from tests.support.renamed_schemas import LIVE, NEW, OLD

QUERY = "SELECT 1 AS id, 'x' AS team, 'true' AS flag"
ROWS = ("doc:1#blocked@team:x#member", "doc:1$public|boolean:true")


@pytest.fixture
def node(address, request):
    with connected(NodeAccess(address, tenant=f"renamed-{abs(hash(request.node.name))}")) as node:
        write_version(node, OLD)
        command(node, "data", "write", *ROWS)
        yield node


@pytest.fixture
def reconcile(node, tmp_path):
    with closing(sqlite3.connect(tmp_path / "app.db")) as connection:
        connection.execute("CREATE TABLE unused (id)")
    return partial(command, node, "reconcile", tmp_path / "app.db", "--settle", "0", "--query", QUERY)


def templates(relation="blocked", userset="member", attribute="public"):
    return "--row", f"doc:{{id}}#{relation}@team:{{team}}#{userset}", "--row", f"doc:{{id}}${attribute}|{{flag}}"


@pytest.mark.parametrize("names", [(), ("banned", "people", "open"), ("banned", "member"), ("blocked", "people")])
def test_either_name_finds_the_strays_and_no_twin(node, reconcile, names):
    write_version(node, LIVE)
    before = rows_of(node)
    assert "0 missing, 0 extra, 0 differing" in reconcile(*templates(*names)).stdout
    command(node, "data", "write", "doc:1#blocked@team:y#member", "doc:1$public|boolean:false")
    assert "repaired 0 missing, 1 extra, 1 differing" in reconcile(*templates(*names), "--repair").stdout
    assert rows_of(node) == before


def test_templates_with_both_names_declare_one_relation(node, reconcile):
    write_version(node, LIVE)
    command(node, "data", "write", "doc:1#banned@user:x")
    before = rows_of(node)
    reconcile(*templates(), "--row", "doc:{id}#banned@user:{team}", "--repair")
    assert rows_of(node) == before


@pytest.mark.parametrize("names", [(), ("banned", "member", "open"), ("banned", "people", "public")])
def test_a_dropped_name_is_refused_with_its_rename(node, reconcile, names):
    write_version(node, LIVE)
    write_version(node, NEW)
    before = rows_of(node)
    assert "rename of" in reconcile(*templates(*names), "--repair", code=2).stderr
    assert rows_of(node) == before


def test_a_rename_that_starts_during_the_run_ends_it(node, reconcile, monkeypatch):
    read_all = TenantSide.read_all

    def rename_then_read(side):
        write_version(node, LIVE)
        return read_all(side)

    monkeypatch.setattr(TenantSide, "read_all", rename_then_read)
    assert "a rename has started or ended" in reconcile(*templates(), "--repair", code=2).stderr
    assert set(rows_of(node)) > set(ROWS)
