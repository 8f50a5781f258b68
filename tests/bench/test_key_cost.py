"""The benchmark of scoped keys."""

from ringward.bench import key_cost
from ringward.bench.report.targets import TARGETS
from ringward.model.caller import Caller


def test_it_admits_each_key_to_its_own_tenant_and_has_a_target(monkeypatch):
    checked = set()
    monkeypatch.setattr(key_cost, "_ROUNDS", 1)
    monkeypatch.setattr(Caller, "require_tenant", lambda caller, tenant: checked.add((caller.name, tenant)))
    key_cost.scoped_key_cost_us()
    assert {("tenant-7", "tenant-7"), ("", "tenant-7")} <= checked
    assert key_cost.KEY_COST in TARGETS.read_text(encoding="utf-8")
