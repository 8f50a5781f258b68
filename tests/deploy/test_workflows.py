"""Workflows and the image's Dockerfile, as far as they can be checked without GitHub and without an engine."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path
from typing import Any

import pytest
import yaml
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support.needs import NotOnThisMachine, require_program
from tests.support.programs import ROOT

WORKFLOWS = sorted((ROOT / ".github" / "workflows").glob("*.yml"))
RELEASE = ROOT / ".github" / "workflows" / "release.yml"
ACTION = ROOT / ".github" / "actions" / "validate" / "action.yml"
DOCKERFILE = ROOT / "deploy" / "Dockerfile"


def workflows() -> pytest.MarkDecorator:
    return pytest.mark.parametrize("file", WORKFLOWS, ids=lambda file: file.stem)


def jobs_of(file: Path) -> dict[str, Any]:
    found: dict[str, Any] = yaml.safe_load(file.read_text(encoding="utf-8"))["jobs"]
    return found


def steps_of(file: Path) -> Iterator[dict[str, Any]]:
    for job in jobs_of(file).values():
        yield from job.get("steps", ())


def valid(schema: str, *files: Path) -> None:
    words = [sys.executable, "-m", "check_jsonschema", "--builtin-schema", f"vendor.{schema}", *map(str, files)]
    subprocess.run(words, check=True)


def test_changes_run_the_quick_and_slow_tests_and_a_schedule_runs_all() -> None:
    files = {file.stem: file for file in WORKFLOWS}
    assert list(files) == ["chart", "docs", "extended", "image", "release", "test"]
    commands = {name: [step.get("run") for step in steps_of(file)] for name, file in files.items()}
    assert {"make test", 'make test SLOW=1 ARGS="-m slow"'} <= {*commands["test"]}
    assert 'make test-all ARGS="--examples 1 --seed $seed"' in commands["extended"][-1]
    assert "schedule" in yaml.safe_load(files["extended"].read_text(encoding="utf-8"))[True]  # YAML reads `on` so


@pytest.mark.extended
def test_workflows_and_actions_match_the_github_schemas() -> None:
    valid("github-workflows", *WORKFLOWS)
    valid("github-actions", *ROOT.glob(".github/actions/*/action.yml"))


@pytest.mark.extended
def test_workflows_pass_actionlint() -> None:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    program = cache / "ringward" / "actionlint-1.7.12" / "bin" / "actionlint"
    assert program.exists(), "actionlint is needed: make test-all installs it"
    subprocess.run([program, *WORKFLOWS], check=True)


@workflows()
def test_workflows_are_read_only_and_publishing_jobs_declare_permissions(file: Path) -> None:
    assert yaml.safe_load(file.read_text(encoding="utf-8"))["permissions"] == {"contents": "read"}
    for name, job in jobs_of(file).items():
        assert ("permissions" in job) is (file.stem in {"docs", "release"} and name.startswith("publish-"))
        assert "uses" in job or job["timeout-minutes"] <= 240


def test_only_a_tag_publishes_and_only_after_all_tests_and_builds() -> None:
    triggers = yaml.safe_load(RELEASE.read_text(encoding="utf-8"))[True]
    assert triggers == {"push": {"tags": ["v[0-9]+.[0-9]+.[0-9]+"]}}
    jobs = jobs_of(RELEASE)

    def before(name: str) -> set[str]:
        needs = jobs[name].get("needs", [])
        return {job for need in ([needs] if isinstance(needs, str) else needs) for job in (need, *before(need))}

    publishing = {name for name in jobs if name.startswith("publish-")}
    assert len(publishing) == 3
    for name in publishing:
        assert before(name) >= jobs.keys() - publishing
        assert "if" not in jobs[name]
    assert "make test-all" in [step.get("run") for step in steps_of(ROOT / jobs["test-all"]["uses"])]


def test_a_private_repository_is_released_without_an_attestation() -> None:
    (step,) = (step for step in steps_of(RELEASE) if "attest" in step.get("uses", ""))
    assert step["continue-on-error"] == "${{ github.event.repository.private }}"


@workflows()
def test_actions_have_a_version_and_leave_no_credentials_behind(file: Path) -> None:
    for step in steps_of(file):
        if not (used := step.get("uses")):
            continue
        version = r"v\d+" if used.startswith("actions/") else "[0-9a-f]{40}"  # a tag of others can be moved
        assert used.startswith("./") or re.fullmatch(rf"[\w.-]+/[\w.-]+@{version}", used), used
        if used.startswith("actions/checkout@"):
            assert step["with"]["persist-credentials"] is False
        if used.startswith("./"):
            assert (ROOT / used / "action.yml").exists()


@workflows()
def test_referenced_make_targets_exist(file: Path) -> None:
    targets = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE))
    for step in steps_of(file):
        for target in re.findall(r"^make ([a-z-]+)", step.get("run", ""), re.MULTILINE):
            assert target in targets


@workflows()
def test_referenced_files_exist(file: Path) -> None:
    text = file.read_text(encoding="utf-8")
    for name in re.findall(r"(?:deploy|helm|examples|tests)/[\w./-]+\w", text):
        assert name == "deploy/.env" or (ROOT / name).exists(), name


@workflows()
def test_commands_do_not_interpolate_untrusted_input(file: Path) -> None:
    for step in steps_of(file):
        assert "${{" not in step.get("run", "")


@workflows()
def test_image_names_do_not_use_the_mixed_case_repository_name(file: Path) -> None:
    assert not re.search(r"/\$(\{\{ *github\.repository|\{?GITHUB_REPOSITORY(?!,,))", file.read_text(encoding="utf-8"))


@pytest.mark.slow
def test_dockerfile_passes_hadolint() -> None:
    subprocess.run([Path(sys.executable).with_name("hadolint"), DOCKERFILE], check=True)


@pytest.mark.parametrize(("folder", "code"), [("/usr/share/zoneinfo", 0), ("/nonexistent", 1)])
def test_image_build_requires_time_zone_data(folder: str, code: int) -> None:
    if code == 0 and not Path(folder, "US/Pacific").exists():
        raise NotOnThisMachine("the old names of time zones are not installed (apt-get install tzdata-legacy)")
    check = [sys.executable, str(ROOT / "deploy" / "image" / "time_zones.py")]
    ran = subprocess.run(check, env={"TZDIR": folder}, capture_output=True, text=True, check=False)
    assert ran.returncode == code, ran.stderr
    assert ("'America/New_York'" in ran.stderr) == bool(code)


@pytest.mark.slow
def test_shell_scripts_pass_shellcheck() -> None:
    scripts = [
        ROOT / "deploy/image/build",
        ROOT / "deploy/release",
        ROOT / "helm/package",
        *(file for file in (ROOT / ".ci").iterdir() if file.is_file() and not file.suffix),
        *(ACTION.parent / n for n in ("install", "validate")),
    ]
    subprocess.run([require_program("shellcheck"), *scripts], check=True)


def test_the_image_has_all_that_is_packaged_and_nothing_else_of_the_repository() -> None:
    text = DOCKERFILE.read_text(encoding="utf-8")
    copied = {word for line in re.findall(r"^COPY ([^-].*)$", text, re.MULTILINE) for word in line.split()[:-1]}
    allowed = re.findall(r"^!(.*)$", (ROOT / ".dockerignore").read_text(encoding="utf-8"), re.MULTILINE)
    assert copied == set(allowed)
    packaged = {name.parent.name for name in ROOT.glob("*/__init__.py")} - {"tests", "helm"}
    assert packaged < copied


def test_the_locks_of_the_image_name_no_registry_and_have_a_hash_for_each() -> None:
    for lock in (ROOT / "requirements.txt", ROOT / "deploy" / "image" / "requirements.txt"):
        text = lock.read_text(encoding="utf-8")
        assert "://" not in text
        pins = re.split(r"^(?=[a-z0-9].*==)", text, flags=re.MULTILINE)[1:]
        assert len(pins) > 15
        assert all("--hash=sha256:" in pin for pin in pins)


@pytest.mark.parametrize("lock", ["requirements.txt", "requirements-dev.txt"])
def test_a_lock_keeps_the_extras_that_its_packages_ask_for(lock: str) -> None:
    """Without them, pip refuses the lock as soon as a newer version of the package is released."""
    pins = re.findall(r"^([a-z0-9-]+)(?:\[(.+)\])?==", (ROOT / lock).read_text(encoding="utf-8"), re.MULTILINE)
    pinned = {name: set(extras.split(",")) for name, extras in pins}
    asked = [Requirement(line) for name in ("ringward", *pinned) for line in requires_of(name)]
    needed = [one for one in asked if one.extras and (one.marker is None or one.marker.evaluate({"extra": ""}))]
    assert needed
    assert [str(one) for one in needed if not one.extras <= pinned[canonicalize_name(one.name)]] == []


def requires_of(package: str) -> list[str]:
    try:
        return metadata.requires(package) or []
    except metadata.PackageNotFoundError:  # it is for another platform
        return []
