"""Runs the driver of a client as a process, for tests that a scenario cannot express."""

import json
import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from tests.support.programs import ROOT
from tests.support.toolchains import GO_DRIVER, TYPESCRIPT_DRIVER, built

COMMANDS = {
    "python": lambda: [sys.executable, Path(__file__).with_name("driver.py")],
    "typescript": lambda: ["node", built(TYPESCRIPT_DRIVER)],
    "go": lambda: [built(GO_DRIVER)],
}


@contextmanager
def driver_of(language, **variables):
    environment = os.environ | {"PYTHONPATH": str(ROOT / "sdk" / "python"), **variables}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(COMMANDS[language](), env=environment, encoding="utf-8", **pipes) as driver:
        try:
            yield driver
        finally:
            driver.kill()


def ask(driver, op, **arguments):
    """Return the driver's reply, which has either ``result`` or ``error``."""
    print(json.dumps({"op": op, **arguments}), file=driver.stdin, flush=True)
    return json.loads(driver.stdout.readline())
