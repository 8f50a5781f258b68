"""Builds the packages of a release, installs server and client outside the checkout, and runs the tutorials."""

import os
import re
import sys

import pytest

from ringward.version import installed_version
from tests.docs.session import Session
from tests.docs.steps import Command, steps_of
from tests.support.installing import RUST, committed_copy, pip, run
from tests.support.programs import ROOT

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]  # downloads and builds


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    """The folder with the packages of a release."""
    repository = committed_copy(tmp_path_factory.mktemp("source") / "ringward")
    folder = tmp_path_factory.mktemp("released")
    for step in ("wheel", "packages"):
        run(str(repository / "deploy" / "release"), step, str(folder), PYTHON=sys.executable, **RUST)
    return folder


@pytest.fixture(scope="module")
def released_programs(released, tmp_path_factory):
    """A PATH with the released client in one new environment, and the released server in another."""
    folder = tmp_path_factory.mktemp("installed")
    pins = re.findall(r"^([\w-]+)(?:\[.*\])?(==[^\\\n]+)", (ROOT / "requirements-dev.txt").read_text(), re.MULTILINE)
    (folder / "pins.txt").write_text("\n".join(map("".join, pins)))
    [client], [server] = released.glob("ringward_client-*.whl"), released.glob("ringward-*.whl")
    wanted = {"client": [f"{client}[fastapi]", "sqlmodel", "uvicorn"], "server": [str(server)]}
    for name, packages in wanted.items():
        run(sys.executable, "-m", "venv", "--without-pip", str(folder / name))
        pip("--python", str(folder / name), "install", "--constraint", str(folder / "pins.txt"), *packages)
    return os.pathsep.join([*(str(folder / name / "bin") for name in wanted), os.defpath])


def test_a_release_has_a_wheel_for_all_pythons_and_sources_and_the_client(released):
    version = installed_version()
    wheel, *others = sorted(path.name for path in released.iterdir())
    assert re.fullmatch(rf"ringward-{version}-cp311-abi3-(manylinux|macosx)[\w.]+\.whl", wheel)
    assert others == [
        f"ringward-{version}.tar.gz",
        f"ringward_client-{version}-py3-none-any.whl",
        f"ringward_client-{version}.tar.gz",
    ]


@pytest.mark.parametrize("page", ["tutorial.md", "tutorial-python.md"])
def test_the_released_wheels_run_the_tutorial(released_programs, page, tmp_path):
    variables = {"PATH": released_programs, "PYTHONPATH": "", "RINGWARD_GRPC_TRANSPORT": "native"}
    with Session(tmp_path, variables) as session:
        session.do(Command("ringward version", f"v{installed_version()}"))
        for step in steps_of((ROOT / "docs" / page).read_text("utf-8")):
            session.do(step)
