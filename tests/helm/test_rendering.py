"""Every values file passes Helm's lint and renders deterministically."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from tests.support.chart import CHART, VALUE_FILES, Refused, copied, helm, rendered, values_file

pytestmark = pytest.mark.extended


def test_helm_lint_passes() -> None:
    assert "0 chart(s) failed" in helm("lint", "--strict", CHART)


@pytest.mark.parametrize("file", VALUE_FILES)
def test_helm_lint_passes_with_values(file: str) -> None:
    assert "0 chart(s) failed" in helm("lint", "--strict", CHART, "--values", values_file(file))


@pytest.mark.parametrize("file", VALUE_FILES)
def test_rendering_is_deterministic(file: str) -> None:
    again = helm("template", "ringward", CHART, "--namespace", "authz", "--values", values_file(file))
    assert again == rendered(file).text


@pytest.mark.parametrize("file", VALUE_FILES)
def test_output_has_no_trailing_whitespace_or_unset_values(file: str) -> None:
    """No line ends in blanks, but for empty ones of files that are carried as they are; all that is said is known."""
    for line in rendered(file).text.splitlines():
        assert line == line.rstrip() or not line.strip(), line
    assert "<no value>" not in rendered(file).text
    assert "null" not in re.sub(r"^    .*", "", rendered(file).text, flags=re.MULTILINE)


def test_names_follow_the_release_and_stay_short() -> None:
    assert "- name: ringward" in rendered("one-node").text
    long = "x" * 60
    assert all(len(name) <= 63 for _, name in rendered("aurora", fullnameOverride=long).kinds_and_names())


def test_an_old_kubernetes_version_is_rejected_with_a_reason() -> None:
    with pytest.raises(Refused, match="requires kubeVersion"):
        helm("template", "x", CHART, "--values", values_file("one-node"), "--kube-version", "1.29")


@pytest.mark.parametrize("file", VALUE_FILES)
def test_notes_show_the_address_and_warn_of_unauthenticated_access(file: str, tmp_path: Path) -> None:
    notes = notes_of(file, tmp_path)
    assert ("whoever reaches the Service may ask" in notes) == (file in ("one-node", "aurora", "cloud-sql", "gossip"))
    assert ("whoever reaches a pod may ask" in notes) == (file == "sidecar")
    assert ("ringward.authz.svc:3478" in notes) == (file != "sidecar")


@pytest.mark.parametrize(
    ("authn", "who"),
    [
        ({"method": "none"}, "whoever reaches port 5000"),
        (
            {"method": "preshared", "presharedSecret": {"name": "keys"}},
            "whoever has the first preshared key and reaches port 5000",
        ),
    ],
)
def test_notes_state_which_callers_are_trusted_as_peers(authn: dict[str, str], who: str, tmp_path: Path) -> None:
    notes = notes_of("aurora", tmp_path, authn=authn, cluster__keySecret__name="")
    assert f"{who} is taken for a node" in notes


def test_notes_say_that_extra_containers_miss_the_migration(tmp_path: Path) -> None:
    notes = notes_of("three-az", tmp_path, extraContainers=[{"name": "proxy", "image": "proxy:1"}])
    assert "A database proxy belongs in extraSidecars" in notes


def notes_of(file: str, folder: Path, **values: Any) -> str:
    """What Helm says after an installation, which a template cannot be asked for."""
    chart = copied(CHART, folder / "ringward")
    text = (chart / "templates" / "NOTES.txt").read_text(encoding="utf-8")
    shown = f'{{{{- define "notes" }}}}{text}{{{{- end }}}}\nkind: Notes\nmetadata: {{name: notes}}\n'
    shown += 'text: {{ include "notes" . | quote }}\n'
    (chart / "templates" / "notes.yaml").write_text(shown, encoding="utf-8")
    notes = str(rendered(file, chart=chart, **values).one("Notes")["text"])
    assert "%!" not in notes
    return notes
