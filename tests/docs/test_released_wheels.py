"""Builds the packages of a release, installs server and clients outside the checkout, and runs the tutorials."""

import fcntl
import os
import re
import shutil
import sys
from pathlib import Path

import pytest

from ringward.version import installed_version
from tests.docs.session import toolchain_session
from tests.support.installing import RUST, committed_copy, install, run
from tests.support.page_steps import Command, steps_of
from tests.support.programs import ROOT

# The build does not count against the test that happens to come first; each of its commands has a timeout of its own.
pytestmark = [pytest.mark.extended, pytest.mark.timeout(900, func_only=True)]


@pytest.fixture(scope="module")
def released(tmp_path_factory, worker_id):
    """The folder with the packages of a release, which one worker builds for all."""
    own = tmp_path_factory.getbasetemp()
    shared = own if worker_id == "master" else own.parent
    folder = shared / "released"
    with (shared / "released.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            repository = committed_copy(tmp_path_factory.mktemp("source") / "ringward")
            unfinished = tmp_path_factory.mktemp("packages")
            for step in ("wheel", "packages"):
                run(str(repository / "deploy" / "release"), step, str(unfinished), PYTHON=sys.executable, **RUST)
            unfinished.rename(folder)
    return folder


@pytest.fixture(scope="module")
def released_programs(released, tmp_path_factory):
    """A PATH with the released client in one new environment, and the released server in another."""
    folder = tmp_path_factory.mktemp("installed")
    pins = re.findall(r"^([\w-]+)(?:\[.*\])?(==[^\\\n]+)", (ROOT / "requirements-dev.txt").read_text(), re.MULTILINE)
    (folder / "pins.txt").write_text("\n".join(map("".join, pins)))
    [client], [server] = released.glob("ringward_client-*.whl"), released.glob("ringward-*.whl")
    wanted = {"client": [f"{client}[fastapi,rest-framework]", "sqlmodel", "uvicorn"], "server": [str(server)]}
    for name, packages in wanted.items():
        run(sys.executable, "-m", "venv", "--without-pip", str(folder / name))
        install(folder / name, "-c", str(folder / "pins.txt"), *packages)
    toolchains = [Path(shutil.which(name)).parent for name in ("npm", "go")]
    return os.pathsep.join(map(str, [*(folder / name / "bin" for name in wanted), *toolchains, os.defpath]))


def test_a_release_has_a_wheel_and_an_sdist_of_server_and_client(released):
    version = installed_version()
    wheel, *others = sorted(path.name for path in released.iterdir())
    assert re.fullmatch(rf"ringward-{version}-cp314-abi3-(manylinux|macosx)[\w.]+\.whl", wheel)
    assert others == [
        f"ringward-{version}.tar.gz",
        f"ringward_client-{version}-py3-none-any.whl",
        f"ringward_client-{version}.tar.gz",
    ]


@pytest.mark.parametrize("page", sorted(ROOT.glob("docs/tutorial*.md")), ids=lambda page: page.stem)
def test_the_packages_of_a_release_run_the_tutorial(page, released_programs, tmp_path, database):
    variables = {"PATH": released_programs, "PYTHONPATH": "", "RINGWARD_GRPC_TRANSPORT": "native"}
    with toolchain_session(tmp_path, variables | {"DATABASE": database}) as session:
        session.do(Command("ringward version", f"v{installed_version()}"))
        for step in steps_of(page.read_text("utf-8")):
            session.do(step)
