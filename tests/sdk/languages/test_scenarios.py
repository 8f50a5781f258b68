"""Runs scenarios.yaml with each client, against a real node behind a proxy that injects faults."""

import pytest

from tests.sdk.languages.driven import driver_of
from tests.sdk.languages.player import FILE, Player
from tests.sdk.languages.proxies import Faults, grpc_proxy, rest_proxy

PROXIES = {"python": grpc_proxy, "typescript": rest_proxy, "go": grpc_proxy}


@pytest.fixture(params=[pytest.param(each, marks=() if each == "python" else pytest.mark.slow) for each in PROXIES])
def player(request, secured_node):
    faults = Faults()
    with PROXIES[request.param](secured_node, faults) as address, driver_of(request.param) as driver:
        yield Player(driver, secured_node, address, faults)


@pytest.mark.parametrize("name", FILE["scenarios"])
def test_scenario(player, name):
    player.play_all(FILE["scenarios"][name])
