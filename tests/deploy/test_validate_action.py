"""The action ``validate``: its steps by a real shell, with the real program, as a runner of GitHub runs them."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from ringward.version import installed_version
from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT
from tests.support.workflow_commands import commands_in

ACTION = ROOT / ".github" / "actions" / "validate"
GOOD = (ROOT / "examples" / "drive.yaml").read_text(encoding="utf-8")
HOLDS_NOT = """\
schema: |
  entity user {}
  entity doc {
    relation owner @user
    permission view = owner
  }
relationships:
  - "doc:1#owner@user:1"
scenarios:
  - name: strangers, 100% of them
    checks:
      - entity: "doc:1"
        subject: "user:1"
        assertions:
          view: false
"""


@dataclass(frozen=True)
class Ended:
    """What became of a step. annotations: the commands to GitHub it printed."""

    code: int
    annotations: list[str]
    outputs: dict[str, str]
    summary: str


def validated(folder: Path, files: str) -> Ended:
    """What the step says of files, in a folder that is the user's repository."""
    output, summary = folder / ".output", folder / ".summary"
    for place in (output, summary):
        place.write_text("", encoding="utf-8")
    programs = folder / ".programs"
    programs.mkdir(exist_ok=True)
    program = programs / "ringward"
    program.write_text(
        f'#!/bin/sh\nexec {sys.executable} -c "from ringward.cli.main import main; main()" "$@"\n', encoding="utf-8"
    )
    program.chmod(0o755)
    environment = {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT),
        "FILES": files,
        "GITHUB_OUTPUT": str(output),
        "GITHUB_STEP_SUMMARY": str(summary),
    }
    result = subprocess.run(
        [ACTION / "validate"],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=PATIENCE_S,
    )
    pairs = dict(line.split("=", 1) for line in output.read_text(encoding="utf-8").splitlines())
    return Ended(result.returncode, commands_in(result.stdout), pairs, summary.read_text(encoding="utf-8"))


@pytest.mark.extended
def test_passing_assertions_are_reported_in_outputs_and_summary(tmp_path: Path) -> None:
    (tmp_path / "deep" / "er").mkdir(parents=True)
    for place in ("one.yaml", "deep/two words.yaml", "deep/er/three.yaml"):
        (tmp_path / place).write_text(GOOD, encoding="utf-8")
    ended = validated(tmp_path, "one.yaml\n**/*.yaml\n\n")
    assert (ended.code, ended.annotations) == (0, [])
    assert ended.outputs["result"] == "passed"
    assert ended.outputs["held"] == ended.outputs["assertions"]
    assert int(ended.outputs["held"]) % 4 == 0, "one of four files is named twice"
    assert "### deep/two words.yaml" in ended.summary
    assert "\n    SUCCESS" in ended.summary


@pytest.mark.extended
def test_a_failed_assertion_is_annotated_at_its_line(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(HOLDS_NOT, encoding="utf-8")
    ended = validated(tmp_path, "a.yaml")
    assert ended.code == 1
    assert ended.annotations == [
        "::error file=a.yaml,line=15,title=ringward validate::strangers, 100%25 of them: user:1 view doc:1 (failed)"
    ]
    assert ended.outputs == {"result": "failed", "assertions": "1", "held": "0"}


@pytest.mark.extended
def test_a_file_error_is_annotated_at_its_line(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(HOLDS_NOT.replace("relationships:", "relations:"), encoding="utf-8")
    ended = validated(tmp_path, "a.yaml")
    assert ended.code == 2
    assert ended.annotations[0].startswith("::error file=a.yaml,line=8,title=ringward validate::relations: unknown key")
    assert ended.outputs["result"] == "unusable"


@pytest.mark.extended
def test_a_schema_error_is_annotated_at_its_line(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(HOLDS_NOT.replace("view = owner", "view = ownr"), encoding="utf-8")
    ended = validated(tmp_path, "a.yaml")
    assert ended.code == 2
    [annotation] = ended.annotations
    assert annotation.startswith("::error file=a.yaml,line=5,title=ringward validate::entity ")
    assert annotation.endswith("has no relation or permission `ownr`")


@pytest.mark.extended
def test_the_worst_of_several_files_counts(tmp_path: Path) -> None:
    (tmp_path / "bad.yaml").write_text(HOLDS_NOT, encoding="utf-8")
    (tmp_path / "good.yaml").write_text(GOOD, encoding="utf-8")
    ended = validated(tmp_path, "bad.yaml\ngood.yaml")
    assert ended.code == 1
    assert int(ended.outputs["assertions"]) == int(ended.outputs["held"]) + 1


@pytest.mark.extended
def test_missing_files_are_annotated(tmp_path: Path) -> None:
    (tmp_path / "good.yaml").write_text(GOOD, encoding="utf-8")
    ended = validated(tmp_path, "good.yaml\nnone/*.yaml\nnone.yaml")
    assert ended.code == 2
    assert [line.partition(",")[0] for line in ended.annotations] == [
        "::error file=none/*.yaml",
        "::error file=none.yaml",
    ]
    assert validated(tmp_path, " \n").code == 2


def test_file_names_are_not_executed_by_the_shell(tmp_path: Path) -> None:
    validated(tmp_path, "$(touch hacked)\n`touch hacked`\n; touch hacked")
    assert not (tmp_path / "hacked").exists()


@pytest.mark.extended
def test_file_names_and_contents_cannot_inject_workflow_commands(tmp_path: Path) -> None:
    """They may come with a pull request; one of them tries to let the runner obey again."""
    names = ["a\n::add-mask::x.yaml", "::error::b,line=1.yaml", "##[error]c.yaml"]
    for name in names:
        hostile = HOLDS_NOT.replace("strangers, 100% of them", '"::stop-commands::x\\n::x::\\n::warning::y"')
        (tmp_path / name).write_text(hostile, encoding="utf-8")
    ended = validated(tmp_path, "*.yaml")
    assert ended.code == 1
    assert sorted(line.split(",")[0] for line in ended.annotations) == [
        "::error file=##[error]c.yaml",
        "::error file=%3A%3Aerror%3A%3Ab%2Cline=1.yaml",
        "::error file=a%0A%3A%3Aadd-mask%3A%3Ax.yaml",
    ]


@pytest.mark.extended
@pytest.mark.timeout(900)  # downloads and builds
def test_the_program_of_the_same_commit_is_installed(tmp_path: Path) -> None:
    """From a checkout of the repository, as a runner makes one for the action; of its lock one package will do here."""
    checkout = tmp_path / "checkout"
    names = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT, check=True, capture_output=True, text=True,
    ).stdout.splitlines()  # fmt: skip
    for name in names:
        if not name.startswith(("tests/", "docs/", "helm/")) and (ROOT / name).exists():
            (checkout / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, checkout / name, follow_symlinks=False)
    lock = (ROOT / "requirements.txt").read_text(encoding="utf-8")
    (click,) = re.findall(r"^click==.*?(?=^[a-z])", lock, re.MULTILINE | re.DOTALL)
    (checkout / "requirements.txt").write_text(click, encoding="utf-8")
    path = tmp_path / "path"
    environment = {
        **os.environ,
        "PYTHON": sys.executable,
        "RUNNER_TEMP": str(tmp_path),
        "GITHUB_PATH": str(path),
        "GITHUB_ACTION_PATH": str(checkout / ".github" / "actions" / "validate"),
    }
    subprocess.run([ACTION / "install"], env=environment, check=True, timeout=600)
    program = Path(path.read_text(encoding="utf-8").strip()) / "ringward"
    told = subprocess.run(
        [program, "--version"], cwd=tmp_path, check=True, capture_output=True, text=True, timeout=PATIENCE_S
    )
    assert told.stdout == f"v{installed_version()}\n"


def test_action_steps_run_the_scripts_without_interpolating_inputs() -> None:
    action = yaml.safe_load((ACTION / "action.yml").read_text(encoding="utf-8"))
    python, *steps = action["runs"]["steps"]
    assert python["with"]["python-version"] == (ROOT / ".python-version").read_text(encoding="utf-8").strip()
    assert [step["run"] for step in steps] == ["$GITHUB_ACTION_PATH/install", "$GITHUB_ACTION_PATH/validate"]
    assert set(action["outputs"]) == {"result", "assertions", "held"}


@pytest.mark.extended
def test_an_error_in_one_of_several_schema_files_is_annotated_there(tmp_path: Path) -> None:
    for name, text in {"tests/a.yaml": "schema: ../schema", "schema/b.perm": "\nextend entity a {}"}.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text, encoding="utf-8")
    assert validated(tmp_path, "tests/a.yaml").annotations == [
        "::error file=schema/b.perm,line=2,title=ringward validate::there is no entity a to extend"
    ]
