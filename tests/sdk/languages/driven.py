"""Runs the driver of a client as a process, for tests that a scenario cannot express."""

import json
import os
import subprocess
import sys
from contextlib import contextmanager

from tests.support.forking import APPLICATION, python
from tests.support.programs import ROOT
from tests.support.toolchains import GO_DRIVER, TYPESCRIPT_DRIVER, built

COMMANDS = {
    "python": lambda: [sys.executable, "-m", "tests.sdk.languages.driver"],
    "typescript": lambda: ["node", built(TYPESCRIPT_DRIVER)],
    "go": lambda: [built(GO_DRIVER)],
}


@contextmanager
def driver_of(language, **variables):
    environment = os.environ | {"PYTHONPATH": f"{ROOT}:{ROOT}/sdk/python", **variables}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    if language == "python" and not variables:  # some variables are read by imports
        driver = python(*COMMANDS[language]()[1:], source=APPLICATION, env=environment, text=True, **pipes)
    else:
        driver = subprocess.Popen(COMMANDS[language](), env=environment, encoding="utf-8", **pipes)
    with driver:
        try:
            yield driver
        finally:
            driver.kill()


def ask(driver, op, **arguments):
    """Return the driver's reply, which has either ``result`` or ``error``."""
    print(json.dumps({"op": op, **arguments}), file=driver.stdin, flush=True)
    return json.loads(driver.stdout.readline())
