"""The retry budget, with the client's real pauses and a node's rate limit in simulated time."""

import heapq
import random
from collections import Counter
from itertools import count
from types import SimpleNamespace

import grpc
import pytest

from ringward.api.limits.admission import TokenBucket
from ringward.model.errors import LimitExceeded
from ringward_client import Client, Unavailable, operations, steps


class Simulation:
    """One client, and a node that accepts 100 calls a second. attempts, failures: by second."""

    def __init__(self):
        self.now_s = self.down_until_s = 0.0
        self.attempts, self.failures = Counter(), Counter()
        self._scope = Client()._scope
        self._limit = TokenBucket(100, lambda: self.now_s)

    def run(self, starts_s, *, checks=1):
        """Start a caller at each time, which makes its checks one after another."""
        order = count()
        due = [(at_s, next(order), self._caller(checks)) for at_s in starts_s]
        while due:
            self.now_s, _, caller = heapq.heappop(due)
            step = next(caller, None)
            while isinstance(step, steps.Call):
                error = self._attempt()
                step = caller.throw(error) if error else caller.send(SimpleNamespace(can=1))
            if step:
                heapq.heappush(due, (self.now_s + step.seconds, next(order), caller))

    def _caller(self, checks):
        for _ in range(checks):
            try:
                yield from operations.check(self._scope, "user:ann", "view", "document:plan")
            except Unavailable:
                self.failures[int(self.now_s)] += 1
            yield steps.Pause(0.001)

    def _attempt(self):
        self.attempts[int(self.now_s)] += 1
        if self.now_s < self.down_until_s:
            return Unavailable("restarting", grpc.StatusCode.UNAVAILABLE)
        try:
            return self._limit.take("Check")
        except LimitExceeded as error:
            return Unavailable("busy", grpc.StatusCode.RESOURCE_EXHAUSTED, retry_after_s=error.retry_after_s)


@pytest.fixture
def simulation(monkeypatch):
    simulation = Simulation()
    monkeypatch.setattr(steps, "monotonic", lambda: simulation.now_s)
    monkeypatch.setattr(operations, "random", random.Random(1))
    return simulation


@pytest.mark.parametrize("rate", [130, 200])
def test_sustained_refusals_add_a_tenth(simulation, rate):
    simulation.run(n / rate for n in range(20 * rate))
    assert 1.05 < sum(simulation.attempts[second] for second in range(10, 20)) / (10 * rate) < 1.11


@pytest.mark.parametrize("workers", [1, 4])
def test_a_job_that_a_rate_limit_paces_loses_nothing(simulation, workers):
    simulation.run([0] * workers, checks=1000 // workers)
    assert simulation.attempts.total() > 1150
    assert not simulation.failures


def test_a_burst_is_retried_in_full_once_the_overload_is_over(simulation):
    simulation.run([0] * 500)
    assert simulation.failures
    simulation.failures.clear()
    simulation.run([10] * 180)
    assert not simulation.failures


def test_many_calls_ride_out_a_restart_even_right_after_an_overload(simulation):
    simulation.run([0] * 500)
    simulation.failures.clear()
    simulation.down_until_s = 3.8
    simulation.run([3] * 100)
    assert not simulation.failures


def test_callers_without_budget_are_still_paced(simulation):
    simulation.run([0] * 64, checks=30)
    assert 0 < simulation.failures.total() < 64 * 30 / 3
    assert simulation.attempts[5] < 200
