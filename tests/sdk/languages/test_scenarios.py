"""Runs scenarios.yaml with each client, against a real node behind a proxy that injects faults."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from uuid import uuid4

import grpc
import pytest
import requests
import yaml

from ringward_client import Client
from tests.sdk.languages.proxies import Faults, grpc_proxy, rest_proxy
from tests.sdk.languages.toolchains import GO_DRIVER, TYPESCRIPT_DRIVER, built
from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT
from tests.support.running_node import running_node

HERE = Path(__file__).parent
FILE = yaml.safe_load((HERE / "scenarios.yaml").read_text("utf-8"))
ADMIN = FILE["keys"][0]["key"]
LANGUAGES = {
    "python": (grpc_proxy, lambda: [sys.executable, HERE / "driver.py"]),
    "typescript": (rest_proxy, lambda: ["node", built(TYPESCRIPT_DRIVER)]),
    "go": (grpc_proxy, lambda: [built(GO_DRIVER)]),
}


@pytest.fixture(scope="session")
def secured_node(tmp_path_factory):
    home = tmp_path_factory.mktemp("node")
    (home / "keys.yaml").write_text(json.dumps(FILE["keys"]))
    keys = "--authn-enabled", "--authn-method=preshared", "--authn-keys-file=keys.yaml"
    with running_node(*keys, "--server-rate-limit=0", home=home) as addresses:
        yield addresses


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
    for step in [{"connect": {}}, *FILE["scenarios"][name]]:
        for each in step.get("each", [None]):
            player.saved["$each"] = expanded(each, {})
            rest = {key: value for key, value in step.items() if key not in {"each", "save"}}
            player.play(save=step.get("save"), **expanded(rest, player.saved))


class Player:
    """Plays the steps of one scenario in a new tenant."""

    def __init__(self, driver, node, address, faults):
        self.driver, self.node, self.faults, self.tenant = driver, node, faults, f"t-{uuid4().hex}"
        self.saved = {"$tenant": self.tenant}
        self.connection = {"address": address, "tenant": self.tenant, "timeout": PATIENCE_S, "token": ADMIN}
        with Client(node.grpc, tenant=self.tenant, token=ADMIN, timeout=PATIENCE_S) as client:
            client.write_schema(FILE["schema"])

    def play(self, *, faults=(), calls=None, sends=None, save=None, fails=None, says="", **rest):
        expected = {"result": rest.pop("gives")} if "gives" in rest else {}
        [(op, arguments)] = rest.items()
        self.faults.planned, self.faults.calls = list(faults), 0
        reply = self.send(op, arguments)
        report = f"{op} {arguments!s:.500} gave {reply!s:.1500}"
        if fails:
            expected = {"error": {"kind": fails} if isinstance(fails, str) else fails}
            if expected["error"].get("code", "$any") != "$any":
                expected["error"]["code"] = grpc.StatusCode[fails["code"]].value[0]
        assert ("error" in reply) == bool(fails), report
        assert fits(reply, expected), f"{report}, not {expected!s:.500}"
        assert says in reply.get("error", {}).get("text", ""), report
        assert calls in {None, self.faults.calls}, f"{report} after {self.faults.calls} calls"
        assert {name: self.faults.headers.get(name) for name in sends or {}} == (sends or {}), report
        if save:
            result = reply["result"]
            self.saved[save] = result if isinstance(result, str) else result.get("cursor") or result["snap_token"]

    def send(self, op, arguments):
        if op == "last_reason":
            url, headers = f"{self.node.rest}/v1/tenants/{self.tenant}/history", {"Authorization": f"Bearer {ADMIN}"}
            return {"result": requests.post(url, json={}, headers=headers).json()["entries"][0]["author"]["reason"]}
        if op == "connect":
            arguments = self.connection | ({"token": ""} if "tokens" in arguments else {}) | arguments
        print(json.dumps({"op": op, **arguments}), file=self.driver.stdin, flush=True)
        return json.loads(self.driver.stdout.readline())


def expanded(value, saved):
    """The value with variables replaced, and each ``{repeat: N, of: …}`` as a list."""
    match value:
        case {"repeat": count, "of": item}:
            return [expanded(item, saved | {"$n": f"{number:05}"}) for number in range(count)]
        case dict():
            return {key: expanded(item, saved) for key, item in value.items()}
        case list():
            return [expanded(item, saved) for item in value]
        case str() if value in saved:
            return saved[value]
        case str():
            for name, text in (saved | {"$long": "x" * 1000}).items():
                value = value.replace(name, str(text))
    return value


def fits(found, expected):
    """Whether a reply has the expected fields. Lists must be equal in length and order."""
    match expected:
        case "$any":
            return found is not None
        case {"including": item}:
            return any(fits(each, item) for each in found or ())
        case dict():
            return isinstance(found, dict) and all(fits(found.get(key), item) for key, item in expected.items())
        case list():
            return len(found or ()) == len(expected) and all(map(fits, found or (), expected))
    return found == expected and isinstance(found, bool) == isinstance(expected, bool)
