"""deploy/release: the versions that a tag must match, and the release notes. tests/docs runs its builds."""

from __future__ import annotations

import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest

from ringward.version import installed_version
from tests.support.programs import ROOT

VERSION = installed_version()
PLACES = [
    ("pyproject.toml", "version"),
    ("sdk/python/pyproject.toml", "version"),
    ("native/Cargo.toml", "version"),
    ("sdk/typescript/package.json", '  "version"'),
    ("editors/vscode/package.json", '  "version"'),
    ("src/ringward/version.py", "_VERSION"),
    ("helm/ringward/Chart.yaml", "version"),
    ("helm/ringward/Chart.yaml", "appVersion"),
]
CHANGELOG = """# Changelog

## 1.2.30 (2027-02-01)

Later.

## 1.2.3 (2027-01-01)

### Fixed

- See [a](docs/a.md#b), [b](#120) and [c](https://example.com/c).

## 1.2.1 (2026-12-02)

## 1.2.0 (2026-12-01)

Earlier.
"""


def release(root: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([root / "deploy/release", *arguments], capture_output=True, text=True, check=False)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for name in ("deploy/release", *dict(PLACES)):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "CHANGELOG.md").write_text(CHANGELOG)
    return tmp_path


def test_the_package_the_client_the_crate_and_the_chart_have_one_version() -> None:
    done = release(ROOT, "check", f"v{VERSION}")
    assert done.returncode == 0, done.stderr
    locked = tomllib.loads((ROOT / "native/Cargo.lock").read_text())["package"]
    assert [crate["version"] for crate in locked if crate["name"] == "ringward-native"] == [VERSION]


@pytest.mark.parametrize(("name", "key"), PLACES)
def test_a_part_with_another_version_is_named(checkout: Path, name: str, key: str) -> None:
    lines = (checkout / name).read_text().splitlines(keepends=True)
    changed = [line.replace(VERSION, "9.9.9") if line.startswith(key) else line for line in lines]
    (checkout / name).write_text("".join(changed))
    done = release(checkout, "check", f"v{VERSION}")
    assert done.returncode == 1
    assert done.stderr.startswith(f"{name} has another version than the tag: expected {key}")


@pytest.mark.parametrize("tag", [VERSION, f"v{VERSION}-rc1", "main"])
def test_a_tag_of_another_form_is_refused(tag: str) -> None:
    done = release(ROOT, "check", tag)
    assert (done.returncode, done.stderr) == (1, f"expected a tag such as v1.2.3, got '{tag}'\n")


def test_the_notes_are_the_section_of_the_version_with_absolute_links(checkout: Path) -> None:
    files = "https://example.com/r/blob/v1.2.3"
    assert release(checkout, "notes", "v1.2.3", "https://example.com/r").stdout == (
        f"### Fixed\n\n- See [a]({files}/docs/a.md#b), [b]({files}/CHANGELOG.md#120) and [c](https://example.com/c).\n"
    )


@pytest.mark.parametrize("version", ["1.2.1", "1.2.2"])
def test_an_empty_or_missing_section_stops_the_release(checkout: Path, version: str) -> None:
    done = release(checkout, "notes", f"v{version}", "https://example.com/r")
    assert done.returncode == 1
    assert f"'## {version} (DATE)'" in done.stderr
