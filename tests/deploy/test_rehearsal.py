"""Runs the image's build steps without a container engine, then runs the result."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.programs import ROOT

PYTHON = "/usr/bin/python3"  # one that user 10001 may run too, wherever the one of the tests is
DOWNLOADS = 8  # at once
STEP_TIMEOUT_S = 600


def run(*command: str | Path, **environment: str) -> str:
    """Return the output. On a timeout, kill all processes of the command and show how far it came."""
    with subprocess.Popen(
        command,
        env=os.environ | environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            output, _ = process.communicate(timeout=STEP_TIMEOUT_S)
        except subprocess.TimeoutExpired as error:
            pytest.fail(f"{error}: {(error.output or b'')[-6000:].decode(errors='replace')}")
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    assert process.returncode == 0, output[-9000:]
    return output


def download_wheels(folder: Path) -> None:
    """Fetch the image's packages in parallel: pip alone makes some 200 requests in a row to a slow registry.

    The build verifies their hashes.
    """
    locks = "".join((place / "requirements.txt").read_text(encoding="utf-8") for place in (ROOT, ROOT / "deploy/image"))
    pins = sorted(set(re.findall(r"^(\w.*==.*) \\$", locks, re.MULTILINE)))
    pip = (sys.executable, "-m", "pip", "--python", PYTHON, "download", "--no-deps", "--dest", folder)
    with ThreadPoolExecutor(DOWNLOADS) as pool:
        list(pool.map(lambda first: run(*pip, *pins[first::DOWNLOADS]), range(DOWNLOADS)))


@contextmanager
def rehearsed() -> Iterator[Path]:
    """What the rehearsal leaves in its folder."""
    folder = Path(tempfile.mkdtemp(prefix="ringward-rehearsal-", dir="/var/tmp"))
    try:
        download_wheels(folder / "downloads")
        output = run(
            ROOT / "deploy" / "rehearse",
            folder,
            PYTHON=PYTHON,
            PYO3_PYTHON=sys.executable,  # reuses the crates that `make setup` compiled
            PIP_NO_INDEX="1",
            PIP_FIND_LINKS=str(folder / "downloads"),
        )
        assert "all is well" in output
        yield folder
    finally:
        shutil.rmtree(folder)


@pytest.mark.extended
@pytest.mark.timeout(900)  # downloads and builds
def test_image_build_steps_produce_a_working_server_and_an_sbom() -> None:
    """One test, since there is one build for all of it."""
    with rehearsed() as built:
        ensure_a_bill_of_what_is_in_it_and_of_nothing_that_built_it(built)
        ensure_a_bill_of_the_crates(built)
        ensure_every_file_of_the_packages(built)


def ensure_a_bill_of_what_is_in_it_and_of_nothing_that_built_it(built: Path) -> None:
    bill = json.loads((built / "ringward" / "sbom.cdx.json").read_text(encoding="utf-8"))
    named = {component["name"] for component in bill["components"]}
    assert bill["bomFormat"] == "CycloneDX"
    assert bill["metadata"]["component"]["name"] == "ringward"
    assert {"grpcio", "asyncpg", "alembic", "uvloop"} <= named
    assert not {"setuptools-rust", "pip", "setuptools", "pytest", "cyclonedx-bom"} & named


def ensure_a_bill_of_the_crates(built: Path) -> None:
    bill = json.loads((built / "ringward" / "sbom.cdx.json").read_text(encoding="utf-8"))
    crates = {part["name"] for part in bill["components"] if part.get("purl", "").startswith("pkg:cargo/")}
    assert {"hyper", "tokio", "pyo3", "rustls"} <= crates
    assert not {"proptest", "ringward-native"} & crates


def ensure_every_file_of_the_packages(built: Path) -> None:
    (installed,) = (built / "ringward" / "lib").glob("python3.*/site-packages/ringward")
    folders = [line.removeprefix("!") for line in (ROOT / ".dockerignore").read_text(encoding="utf-8").splitlines()]
    packages = [name for name in folders if (ROOT / name / "__init__.py").exists()]
    names = subprocess.run(
        ["git", "ls-files", "--", *packages], cwd=ROOT, check=True, capture_output=True, text=True
    ).stdout.splitlines()
    missing = [name for name in names if (ROOT / name).exists() and not (installed / name).exists()]
    assert [name for name in missing if not name.endswith(".md")] == []
