"""Runs scenarios.yaml with each client, against a real node behind a proxy that injects faults."""

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.sdk.languages.player import FILE, Player
from tests.sdk.languages.proxies import Faults, grpc_proxy, rest_proxy
from tests.sdk.languages.toolchains import GO_DRIVER, TYPESCRIPT_DRIVER, built
from tests.support.programs import ROOT

HERE = Path(__file__).parent
LANGUAGES = {
    "python": (grpc_proxy, lambda: [sys.executable, HERE / "driver.py"]),
    "typescript": (rest_proxy, lambda: ["node", built(TYPESCRIPT_DRIVER)]),
    "go": (grpc_proxy, lambda: [built(GO_DRIVER)]),
}


@pytest.fixture(params=[pytest.param(each, marks=() if each == "python" else pytest.mark.slow) for each in LANGUAGES])
def player(request, secured_node):
    proxy, command = LANGUAGES[request.param]
    environment = os.environ | {"PYTHONPATH": str(ROOT / "sdk" / "python")}
    with ExitStack() as stack:
        address = stack.enter_context(proxy(secured_node, faults := Faults()))
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        driver = stack.enter_context(subprocess.Popen(command(), env=environment, encoding="utf-8", **pipes))
        stack.callback(driver.kill)
        yield Player(driver, secured_node, address, faults)


@pytest.mark.parametrize("name", FILE["scenarios"])
def test_scenario(player, name):
    player.play_all(FILE["scenarios"][name])
