"""Installs the package in each way pip knows: site-packages gets `ringward` alone, and the program works anywhere."""

import subprocess
import sys

import pytest

from tests.support.installing import committed_copy, install, pip, run
from tests.support.programs import ROOT

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]  # downloads and builds


def _installed(folder):
    return {path.name for path in folder.iterdir() if path.suffix not in {".dist-info", ".pth"} and path.name != "bin"}


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    return committed_copy(tmp_path_factory.mktemp("source") / "ringward")


@pytest.fixture(scope="module")
def sdist(repository, tmp_path_factory):
    folder = tmp_path_factory.mktemp("sdist")
    build = "import sys; from setuptools import build_meta; build_meta.build_sdist(sys.argv[1])"
    subprocess.run([sys.executable, "-c", build, str(folder)], cwd=repository, capture_output=True, check=True)
    [archive] = folder.iterdir()
    return archive


@pytest.fixture(scope="module")
def environment(tmp_path_factory):
    """A new environment with what Ringward depends on, and without Ringward."""
    folder = tmp_path_factory.mktemp("environment")
    run(sys.executable, "-m", "venv", str(folder))
    install(folder, "--no-deps", "--require-hashes", "-r", str(ROOT / "requirements.txt"))
    return folder


def test_a_wheel_installs_ringward_alone(repository, tmp_path):
    pip("wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", str(tmp_path / "wheels"), str(repository))
    [wheel] = (tmp_path / "wheels").iterdir()
    pip("install", "--no-deps", "--target", str(tmp_path / "site"), str(wheel))
    assert _installed(tmp_path / "site") == {"ringward"}


def test_a_git_url_installs_ringward_alone(repository, tmp_path):
    pip(
        "install",
        "--no-deps",
        "--no-build-isolation",
        "--target",
        str(tmp_path),
        f"git+{repository.as_uri()}",
    )
    assert _installed(tmp_path) == {"ringward"}


def test_an_editable_install_only_links_to_the_checkout(repository, tmp_path):
    run(sys.executable, "-m", "venv", str(tmp_path))
    python = str(tmp_path / "bin" / "python")
    [site] = tmp_path.glob("lib/*/site-packages")
    before = _installed(site)
    pip("install", "--no-deps", "--editable", str(repository), python=python)
    assert _installed(site) == before
    assert run(python, "-c", "import ringward; print(ringward.__file__)").strip() == str(
        repository / "src" / "ringward" / "__init__.py"
    )


def test_a_source_archive_installs_a_program_that_answers_on_the_native_transport(sdist, environment):
    [site] = environment.glob("lib/*/site-packages")
    before = _installed(site)
    pip("install", "--no-deps", str(sdist), python=str(environment / "bin" / "python"), native=True)
    assert _installed(site) - before == {"ringward"}
    answered = run(str(environment / "bin" / "ringward"), "quickstart", "--once", RINGWARD_GRPC_TRANSPORT="native")
    assert "all 20 sample questions are answered as expected" in answered
