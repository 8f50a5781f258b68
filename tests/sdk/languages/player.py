"""Plays the steps of scenarios.yaml through a client's driver."""

import json
from pathlib import Path
from uuid import uuid4

import grpc
import requests
import yaml

from ringward_client import Client
from tests.support.patience import PATIENCE_S

FILE = yaml.safe_load((Path(__file__).parent / "scenarios.yaml").read_text("utf-8"))
ADMIN = FILE["keys"][0]["key"]


class Player:
    """Plays the steps of one scenario in a new tenant."""

    def __init__(self, driver, node, address, faults):
        self.driver, self.node, self.faults, self.tenant = driver, node, faults, f"t-{uuid4().hex}"
        self.saved = {"$tenant": self.tenant}
        self.connection = {"address": address, "tenant": self.tenant, "timeout": PATIENCE_S, "token": ADMIN}
        with Client(node.grpc, tenant=self.tenant, token=ADMIN, timeout=PATIENCE_S) as client:
            client.write_schema(FILE["schema"])

    def play_all(self, steps):
        for step in [{"connect": {}}, *steps]:
            for each in step.get("each", [None]):
                self.saved["$each"] = expanded(each, {})
                rest = {key: value for key, value in step.items() if key not in {"each", "save"}}
                self.play(save=step.get("save"), **expanded(rest, self.saved))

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
            return len(found or ()) == len(expected) and all(map(fits, found or (), expected, strict=True))
    return found == expected and isinstance(found, bool) == isinstance(expected, bool)
