"""Builds the packages of a release, installs server and clients outside the checkout, and runs the tutorials."""

import os
import re
import shutil
import sys
from pathlib import Path

import pytest

from ringward.version import installed_version
from tests.docs.session import toolchain_session
from tests.support.installing import RUST, committed_copy, pip, run
from tests.support.page_steps import Command, steps_of
from tests.support.programs import ROOT

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]  # downloads and builds


@pytest.fixture
def released(tmp_path_factory):
    """The folder with the packages of a release."""
    repository = committed_copy(tmp_path_factory.mktemp("source") / "ringward")
    folder = tmp_path_factory.mktemp("released")
    for step in ("wheel", "packages"):
        run(str(repository / "deploy" / "release"), step, str(folder), PYTHON=sys.executable, **RUST)
    return folder


@pytest.fixture
def released_programs(released, tmp_path_factory):
    """A PATH with the released client in one new environment, and the released server in another."""
    folder = tmp_path_factory.mktemp("installed")
    pins = re.findall(r"^([\w-]+)(?:\[.*\])?(==[^\\\n]+)", (ROOT / "requirements-dev.txt").read_text(), re.MULTILINE)
    (folder / "pins.txt").write_text("\n".join(map("".join, pins)))
    [client], [server] = released.glob("ringward_client-*.whl"), released.glob("ringward-*.whl")
    wanted = {"client": [f"{client}[fastapi,rest-framework]", "sqlmodel", "uvicorn"], "server": [str(server)]}
    for name, packages in wanted.items():
        run(sys.executable, "-m", "venv", "--without-pip", str(folder / name))
        pip("--python", str(folder / name), "install", "--no-compile", "-c", str(folder / "pins.txt"), *packages)
    toolchains = [Path(shutil.which(name)).parent for name in ("npm", "go")]
    return os.pathsep.join(map(str, [*(folder / name / "bin" for name in wanted), *toolchains, os.defpath]))


def test_the_packages_of_a_release_run_the_tutorials(released, released_programs, tmp_path_factory):
    """One test, so that parallel workers don't each build the packages."""
    version = installed_version()
    wheel, *others = sorted(path.name for path in released.iterdir())
    assert re.fullmatch(rf"ringward-{version}-cp311-abi3-(manylinux|macosx)[\w.]+\.whl", wheel)
    assert others == [
        f"ringward-{version}.tar.gz",
        f"ringward_client-{version}-py3-none-any.whl",
        f"ringward_client-{version}.tar.gz",
    ]
    variables = {"PATH": released_programs, "PYTHONPATH": "", "RINGWARD_GRPC_TRANSPORT": "native"}
    tutorials = [steps_of(page.read_text("utf-8")) for page in sorted(ROOT.glob("docs/tutorial*.md"))]
    for steps in tutorials:
        with toolchain_session(tmp_path_factory.mktemp("page"), variables) as session:
            session.do(Command("ringward version", f"v{version}"))
            for step in steps:
                session.do(step)
