"""``ringward erase``."""

import json


def test_erase_reports_counts_and_exits_with_1_while_something_remains(ringward):
    ringward("data", "write", "document:plan#owner@user:zoe", "team:zoe#member@user:ann", "--reason", "for Zoe")
    printed = ringward("erase", "user:zoe", "--reason", "DSR-311", code=1).stdout
    assert "relationships and attributes deleted: 1\n" in printed
    assert "not erased: the id is part of 1 of the ids of the type team" in printed
    assert "out of reach: backups" in printed
    assert json.loads(ringward("erase", "team:zoe", "--output", "json").stdout)["remaining"] == []
    history = ringward("history").stdout
    assert "- erased a subject of the type user  by an unknown caller: DSR-311" in history
    assert "zoe" not in history.lower()


def test_erase_needs_a_type_and_an_id(ringward):
    assert "'zoe'" in ringward("erase", "zoe", code=2).output
