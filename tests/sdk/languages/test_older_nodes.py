"""Each client names the release that a call needs, when a real node of an earlier release lacks it."""

import json

import pytest

from tests.sdk.languages.driven import COMMANDS, ask, driver_of
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until, started
from tests.support.releases import program_of

pytestmark = pytest.mark.extended


def test_a_node_of_0_8_0_cannot_run_a_cascade(tmp_path):
    listeners = ("--server-host=127.0.0.1", "--grpc-port=0", "--http-port=0")
    options = ("--database-engine=memory", "--log-output=json")
    with started("serve", *listeners, *options, home=tmp_path, code=program_of("0.8.0")) as node:
        addresses = json.loads(read_until(node, "node started", from_stderr=True))
        for language in COMMANDS:
            with driver_of(language) as driver:
                address = addresses["http" if language == "typescript" else "grpc"]
                ask(driver, "connect", address=address, tenant="t1", timeout=PATIENCE_S)
                error = ask(driver, "plan_cascade", entities=["organization:acme"], belongs_to=[])["error"]
                assert "cannot run a cascade" in error["text"], language
                assert "0.8.0" in error["text"], language
