"""The folders at the root: each is linked and listed wherever it must be, shadows nothing, and gets into a wheel."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
PARTS = {path.parent.name for path in ROOT.glob("*/__init__.py")} - {"helm", "tests"} | {"examples", "sdk"}
FOLDERS = {name: name for name in PARTS} | {"sdk": "sdk/python/ringward_client"}


@pytest.mark.extended
def test_each_folder_is_linked_and_listed():
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]
    layers = " ".join(settings["importlinter"]["contracts"][0]["layers"]).split()
    copied = (ROOT / "deploy" / "Dockerfile").read_text(encoding="utf-8").splitlines()
    unignored = (ROOT / ".dockerignore").read_text(encoding="utf-8").splitlines()
    assert {path.name for path in (ROOT / "src" / "ringward").iterdir() if path.is_symlink()} == PARTS
    assert set(settings["ruff"]["lint"]["flake8-tidy-imports"]["banned-api"]) == PARTS
    packages = {path.name for path in (ROOT / "src" / "ringward").glob("[a-z]*/")}
    assert {*layers, "examples"} - {"|"} == packages | {"convert"}  # a layer of one module
    assert {name for name in PARTS if f"COPY {name} {name}" in copied and f"!{name}" in unignored} == PARTS


@pytest.mark.extended
def test_no_folder_shadows_a_dependency_or_the_standard_library():
    """Tests run from the root, where every folder can be imported."""
    others = {name for name, owners in packages_distributions().items() if set(owners) != {"ringward"}}
    assert PARTS & (others | sys.stdlib_module_names) == set()


@pytest.fixture
def unlinked(tmp_path):
    """The sources as ``git -c core.symlinks=false clone`` writes them: a link is a file with its target."""
    folder = tmp_path / "source"
    generated = shutil.ignore_patterns("__pycache__", "*.so", "*.egg-info", "node_modules")
    for name in (*PARTS, "src"):
        shutil.copytree(ROOT / name, folder / name, symlinks=True, ignore=generated)
    for name in ("pyproject.toml", "setup.py", "MANIFEST.in", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, folder)
    for name in PARTS:
        link = folder / "src" / "ringward" / name
        link.unlink()
        link.write_text(f"../../{FOLDERS[name]}", encoding="utf-8")
    return folder


def build(kind, source):
    code = f"from setuptools import build_meta; build_meta.build_{kind}('dist')"
    environment = os.environ | {"RINGWARD_NATIVE": "0"}
    command = [sys.executable, "-P", "-c", code]
    return subprocess.run(command, cwd=source, env=environment, capture_output=True, text=True, check=False)


def built(kind, source):
    done = build(kind, source)
    assert done.returncode == 0, done.stderr
    [file] = (source / "dist").iterdir()
    return file


@pytest.mark.extended
@pytest.mark.parametrize("through_sdist", [False, True])
def test_a_clone_without_symbolic_links_builds_a_whole_wheel(unlinked, tmp_path, through_sdist):
    expected = {
        f"ringward/{name}/{path.relative_to(unlinked / folder)}"
        for name, folder in (FOLDERS | {name: f"src/ringward/{name}" for name in ("api", "cli", "schema")}).items()
        for path in (unlinked / folder).rglob("*")
        if path.is_file() and path.suffix != ".md"
    }
    source = unlinked
    if through_sdist:
        with tarfile.open(built("sdist", unlinked)) as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(tmp_path / "sdist")
        [source] = (tmp_path / "sdist").iterdir()
    with zipfile.ZipFile(built("wheel", source)) as wheel:
        names = {name for name in wheel.namelist() if ".dist-info/" not in name}
    assert expected - names == set()
    assert {name.partition("/")[0] for name in names} == {"ringward"}
    assert "ringward/__main__.py" in names


@pytest.mark.slow
def test_incomplete_sources_are_refused(unlinked):
    shutil.rmtree(unlinked / "engine")
    done = build("wheel", unlinked)
    assert done.returncode == 1
    assert "the sources are incomplete" in done.stderr


def test_tests_import_only_the_harness_and_the_helpers_of_their_folders():
    wrong = []
    for path in (ROOT / "tests").rglob("*.py"):
        own = ".".join(path.relative_to(ROOT).parent.parts) + "."
        for folder, name in re.findall(
            r"^\s*(?:from|import) (tests\.(?:\w+\.)*)(\w+)", path.read_text("utf-8"), re.MULTILINE
        ):
            # A folder without tests, such as a sample application, holds helpers of the folder above it.
            home = folder
            while home.count(".") > 2 and not any((ROOT / home.replace(".", "/")).glob("test_*.py")):
                home = home[:-1].rpartition(".")[0] + "."
            is_near = home == "tests.support." or (home != "tests." and (own.startswith(home) or home.startswith(own)))
            if name == "conftest" or name.startswith("test_") or not (is_near or name == "support"):
                wrong.append(f"{path.relative_to(ROOT)}: {folder}{name}")
    assert wrong == []
