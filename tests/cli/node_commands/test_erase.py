"""``ringward erase``."""

import json

import grpc
import pytest

from ringward.tools.client.connection import CallFailed, NodeClient
from tests.support.renamed_schemas import OLD


@pytest.mark.slow
def test_erase_reports_counts_and_exits_with_1_while_something_remains(ringward):
    ringward("data", "write", "document:plan#owner@user:zoe@x.org", "team:zoe@x.org#member@user:ann")
    printed = ringward("erase", "user:zoe@x.org", "--reason", "DSR-311 of Zoe@x.org", code=1).stdout
    assert "relationships and attributes deleted: 1\n" in printed
    assert "not erased: an entity of the type team has the same id" in printed
    assert "out of reach: backups" in printed
    assert json.loads(ringward("erase", "team:zoe@x.org", "--output", "json").stdout)["remaining"] == []
    history = ringward("history").stdout
    assert "- erased a subject of the type user  by an unknown caller: DSR-311" in history
    assert "zoe" not in history.lower()


@pytest.mark.slow
def test_a_subject_with_bans_is_erased_only_with_a_choice(ringward):
    ringward("schema", "write", "-", stdin=OLD)
    ban = "doc:plan#blocked@user:zoe"
    ringward("data", "write", ban)
    refusal = ringward("erase", "user:zoe", "--yes", code=2).stderr
    assert all(text in refusal for text in (ban, "--keep-bans", "--lift-bans"))
    assert "not both" in ringward("erase", "user:zoe", "--keep-bans", "--lift-bans", code=2).output
    assert f"ban lifted: {ban}" in ringward("erase", "user:zoe", "--yes", "--lift-bans").stdout


def test_a_dry_run_says_that_a_typo_finds_nothing(ringward):
    ringward("data", "write", "document:plan#owner@user:zoe")
    printed = ringward("erase", "user:Zoe", "--dry-run").stdout
    assert "nothing of this subject was found\nolder snap tokens of the tenant stay valid\n" in printed
    assert "similar, not changed: ids of the type user: 1" in printed


def test_two_addresses_of_one_node_count_once(ringward, address):
    ringward("data", "write", "document:plan#owner@user:zoe")
    printed = ringward("erase", "user:zoe", "--dry-run", "--nodes", f"{address},{address}", code=1).stdout
    assert "relationships and attributes deleted: 1\n" in printed
    assert "reached 1 of at least 2 nodes" in printed


def test_erase_needs_a_type_and_an_id(ringward):
    assert "'zoe'" in ringward("erase", "zoe", code=2).output


def test_an_erasure_that_fails_midway_says_to_repeat_it(ringward, monkeypatch):
    ringward("data", "write", "document:plan#owner@user:zoe")
    call = NodeClient.call

    def fails_after_the_dry_run(node, method, request, response):
        if not request.dry_run:
            raise CallFailed("the database is gone", grpc.StatusCode.UNAVAILABLE)
        return call(node, method, request, response)

    monkeypatch.setattr(NodeClient, "call", fails_after_the_dry_run)
    assert "the erasure may be partial; repeat it" in ringward("erase", "user:zoe", code=2).stderr
