"""The chart, rendered by Helm itself, and what may be asked of the result."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import yaml

from tests.support.forking import ROOT
from tests.support.patience import PATIENCE_S

CHART = ROOT / "helm" / "ringward"
ADD_ONS = {"checklist": "three-az", "failover": "three-az", "retention": "three-az"}
"""The files in values/ that cannot be installed alone, each with one that it can follow."""

EXAMPLES = {
    name: (ADD_ONS[name], name) if name in ADD_ONS else (name,)
    for name in sorted(path.stem for path in (CHART / "values").glob("*.yaml"))
}
"""For each file in values/, the files of an installation with it."""

VALUE_FILES = tuple(name for name in EXAMPLES if name not in ADD_ONS)
RELEASE, NAMESPACE = "ringward", "authz"
REQUIRED = ROOT / "tests" / "helm" / "required.yaml"
"""The values without which the chart refuses to render."""

Object = dict[str, Any]


class Refused(Exception):
    """Helm would not render; the message is what it said."""


def values_file(name: str) -> Path:
    """One of the chart's own files of values."""
    return CHART / "values" / f"{name}.yaml"


@cache
def tools() -> Path:
    """The folder with Helm and Kubernetes, which are installed first if they are missing."""
    done = subprocess.run([ROOT / ".ci" / "install-kubernetes"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return Path(done.stdout.strip())


def helm(*arguments: str | Path) -> str:
    """What Helm prints. Raises Refused with what it complains of."""
    done = subprocess.run(
        [tools() / "bin" / "helm", *arguments],
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
        check=False,
        cwd=ROOT,
    )
    if done.returncode:
        raise Refused(done.stderr)
    return done.stdout


@dataclass(frozen=True)
class Rendered:
    """The objects of a release. text: as Helm printed them."""

    text: str
    objects: tuple[Object, ...]

    def one(self, kind: str, name: str = "") -> Object:
        """The only object of a kind, or the one of a name."""
        (found,) = [it for it in self.all(kind) if not name or it["metadata"]["name"] == name]
        return found

    def all(self, kind: str) -> list[Object]:
        """The objects of a kind."""
        return [it for it in self.objects if it["kind"] == kind]

    @property
    def pod(self) -> Object:
        """The spec of the nodes' pods."""
        return dict(self.one("Deployment")["spec"]["template"]["spec"])

    @property
    def node(self) -> Object:
        """The container of a node."""
        return container(self.pod, "ringward")

    @property
    def files(self) -> dict[str, str]:
        """The data of the nodes' ConfigMap."""
        (found,) = [it["data"] for it in self.all("ConfigMap") if "config.yaml" in it["data"]]
        return dict(found)

    @property
    def config(self) -> Object:
        """What stands in the nodes' configuration file."""
        return dict(yaml.safe_load(self.files["config.yaml"]))

    def kinds_and_names(self) -> set[tuple[str, str]]:
        return {(it["kind"], it["metadata"]["name"]) for it in self.objects}


def container(pod: Object, name: str) -> Object:
    """A container of a pod, whether it starts before the others or with them."""
    (found,) = [it for it in (*pod.get("initContainers", ()), *pod["containers"]) if it["name"] == name]
    return dict(found)


def environment(of: Object) -> dict[str, Object]:
    """The variables of a container by name: ``{"value": …}`` or ``{"valueFrom": …}``."""
    return {variable["name"]: variable for variable in of.get("env", ())}


def rendered(*files: str, chart: Path = CHART, **values: Any) -> Rendered:
    """The chart with REQUIRED, files of values and single ones; in the names of those ``__`` stands for a dot."""
    return rendered_with((RELEASE, chart, "--namespace", NAMESPACE), *files, **values)


def rendered_with(arguments: tuple[str | Path, ...], *files: str, **values: Any) -> Rendered:
    """Like ``rendered``, with the release's name, the chart and the flags of ``helm template`` given."""
    return _rendered(arguments, files, yaml.safe_dump(nested(values)))


@cache
def _rendered(given: Sequence[str | Path], files: Sequence[str], values: str) -> Rendered:
    arguments = ["template", *given, "--values", REQUIRED]
    for file in files:
        arguments += ["--values", values_file(file)]
    done = subprocess.run(
        [tools() / "bin" / "helm", *arguments, "--values", "-"],
        input=values,
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
        check=False,
    )
    if done.returncode:
        raise Refused(done.stderr)
    return Rendered(done.stdout, tuple(it for it in yaml.safe_load_all(done.stdout) if it))


def nested(values: Mapping[str, Any]) -> Object:
    """Values as Helm takes them, from names in which ``__`` stands for a dot."""
    root: Object = {}
    for name, value in values.items():
        *above, last = name.split("__")
        section = root
        for step in above:
            section = section.setdefault(step, {})
        section[last] = deepcopy(value)
    return root


def copied(chart: Path, target: Path) -> Path:
    """A copy of a chart that a test may change."""
    shutil.copytree(chart, target)
    return target


def application_chart(folder: Path) -> Path:
    """The chart of an application that has ours as a subchart, assembled in a folder."""
    chart = copied(ROOT / "tests" / "helm" / "application", folder / "application")
    copied(CHART, chart / "charts" / "ringward")
    return chart


def notes_of(file: str, folder: Path, *flags: str, **values: Any) -> str:
    """What Helm says after an installation, which a template cannot be asked for."""
    chart = copied(CHART, folder / "ringward")
    text = (chart / "templates" / "NOTES.txt").read_text(encoding="utf-8")
    shown = f'{{{{- define "notes" }}}}{text}{{{{- end }}}}\nkind: Notes\nmetadata: {{name: notes}}\n'
    shown += 'text: {{ include "notes" . | quote }}\n'
    (chart / "templates" / "notes.yaml").write_text(shown, encoding="utf-8")
    arguments = (RELEASE, chart, "--namespace", NAMESPACE, *flags)
    notes = str(rendered_with(arguments, file, **values).one("Notes")["text"])
    assert "%!" not in notes
    return notes
