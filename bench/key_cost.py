"""Measures what a scoped key adds to a check: ``python -m ringward.bench.key_cost``.

A scoped key is limited to some roles and tenants. The program runs the admission steps of a check (identify the caller,
check its role and its tenant) with a thousand such keys and without authentication, in alternating rounds. The figure
is the difference between the fastest round of each.
"""

from __future__ import annotations

import tempfile
import time
from pathlib import Path

from ringward.api.limits.admission import AdmissionControl
from ringward.api.settings import LimitSettings
from ringward.auth.authenticator import digest_of
from ringward.auth.key_file import NamedKey, entry_text
from ringward.auth.keys import Keys
from ringward.auth.settings import KeyFileSettings
from ringward.model.caller import Role

KEY_COST = "CPU of a scoped key for each check, µs"
"""The name of this measure in results and targets."""

_CHECK = "/base.v1.Permission/Check"
_KEYS = 1_000
_ROUNDS = 20
_CALLS = 2_000


class _FakeCall:
    def __init__(self, key: str) -> None:
        self._headers = {"authorization": f"Bearer {key}"}

    def header(self, name: str) -> str | None:
        return self._headers.get(name)


def scoped_key_cost_us() -> float:
    """Return the CPU time that a scoped key adds to one check, in microseconds."""
    secrets = {f"tenant-{number}": f"rw_{number:043}" for number in range(_KEYS)}
    entries = (NamedKey(tenant, digest_of(key), (Role.CHECK,), (tenant,)) for tenant, key in secrets.items())
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "keys.yaml")
        path.write_text("".join(map(entry_text, entries)), encoding="utf-8")
        keys = Keys(file=KeyFileSettings(path))
    limits = LimitSettings(calls_per_s=0)
    calls = [(tenant, _FakeCall(key)) for tenant, key in secrets.items()] * (_CALLS // _KEYS)
    scoped = AdmissionControl(keys, limits)
    unscoped = AdmissionControl(None, limits)
    rounds = [(_admit_us(scoped, calls), _admit_us(unscoped, calls)) for _ in range(_ROUNDS)]
    return min(scoped_us for scoped_us, _ in rounds) - min(unscoped_us for _, unscoped_us in rounds)


def _admit_us(admission: AdmissionControl, calls: list[tuple[str, _FakeCall]]) -> float:
    began_s = time.thread_time()
    for tenant, call in calls:
        caller = admission.known_caller(call)
        assert caller is not None
        admission.admit(_CHECK, caller)
        caller.require_tenant(tenant)
        admission.calls.release()
    return (time.thread_time() - began_s) / len(calls) * 1e6


if __name__ == "__main__":
    print(f"{KEY_COST}: {scoped_key_cost_us():.2f}")
