"""HTTP/2's own conformance suite, h2spec, against a node: it passes but for what is listed here, with the reason."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.integration.transport.victim import Victim
from tests.support.patience import PATIENCE_S

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "ringward"
CASES = 146
# The connection is closed with some of what was sent unread, which TCP tells the client as a reset.
EXPLAINED = {"Sends invalid connection preface"}


def program() -> str:
    """Where h2spec is; fails saying how it is had."""
    built = CACHE / "h2spec-2.2.1" / "h2spec"
    found = shutil.which("h2spec") or (str(built) if built.exists() else "")
    assert found, "h2spec is not here: make test-all builds it, given Go"
    return found


@pytest.mark.extended
def test_h2spec_passes_except_for_listed_cases(victim: Victim, tmp_path: Path) -> None:
    host, _, port = victim.address.rpartition(":")
    report = tmp_path / "report.xml"
    options = ["--strict", "--timeout=1", "--path=/grpc.health.v1.Health/Check", f"--junit-report={report}"]
    subprocess.run(
        [program(), f"--host={host}", f"--port={port}", *options], check=False, capture_output=True, timeout=PATIENCE_S
    )
    cases = list(ElementTree.parse(report).iter("testcase"))
    failed = {
        case.get("classname") for case in cases if case.find("failure") is not None or case.find("error") is not None
    }
    assert len(cases) == CASES
    assert failed <= EXPLAINED
