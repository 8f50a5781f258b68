"""Where the image finds its configuration file and where it listens, by the Dockerfile's own commands."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from ringward.config.default_file import FILE_NAMES
from ringward.config.loading import load_configuration
from tests.support.programs import ROOT

DOCKERFILE = (ROOT / "deploy" / "Dockerfile").read_text(encoding="utf-8")


@pytest.fixture
def image(tmp_path: Path) -> Path:
    """The folders and links of the image that have to do with configuration."""
    commands = re.findall(r"&& ([^&\n]*/etc/ringward/[^&\n]*)", DOCKERFILE.replace("\\\n", ""))
    assert commands
    for command in commands:
        subprocess.run(re.sub(r'(?<=[ "])/', f"{tmp_path}/", command), shell=True, check=True)
    return tmp_path


def host_in(image: Path, flags: dict[str, list[str]] | None = None, **variables: str) -> str:
    """The host that a node in the image listens on."""
    (folder,) = re.findall(r"^WORKDIR /(etc/.*)$", DOCKERFILE, re.MULTILINE)
    (assignments,) = re.findall(r"^ENV (PATH=.*)$", DOCKERFILE.replace("\\\n", ""), re.MULTILINE)
    environment = dict(word.split("=") for word in assignments.split()) | variables
    configuration = load_configuration(flags=flags or {}, file=None, environment=environment, folder=image / folder)
    assert configuration.problems == ()
    return configuration.text("server.host")


def test_config_file_falls_back_to_the_permify_path(image: Path) -> None:
    assert host_in(image) == "::"

    (image / "config" / "config.yml").write_text("server: {host: 10.0.0.3}", encoding="utf-8")
    assert host_in(image) == "10.0.0.3"

    (image / "config" / "config.yml").unlink()
    (image / "config" / "config.yaml").write_text("server: {host: 10.0.0.1}", encoding="utf-8")
    assert host_in(image) == "10.0.0.1"

    own = image / "etc" / "ringward" / "config"
    shutil.rmtree(own)  # as a volume hides what was there
    own.mkdir()
    (own / "config.yaml").write_text("server: {host: 10.0.0.2}", encoding="utf-8")
    assert host_in(image) == "10.0.0.2"


def test_every_interface_yields_to_a_host_from_a_flag_or_a_variable(image: Path) -> None:
    assert host_in(image) == "::"
    assert host_in(image, {"server.host": ["127.0.0.1"]}) == "127.0.0.1"
    assert host_in(image, RINGWARD_SERVER_HOST="127.0.0.2") == "127.0.0.2"
    assert host_in(image, PERMIFY_SERVER_HOST="127.0.0.3") == "127.0.0.3"


def test_the_examples_publish_ports_on_loopback_only() -> None:
    pages = [ROOT / "README.md", *ROOT.glob("deploy/*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("sdk/*/README.md")]
    text = "".join(page.read_text(encoding="utf-8") for page in pages).replace("\\\n", "")
    commands = "\n".join(re.findall(r"(?:docker|podman) run .*", text))
    published = re.findall(r" (?:-p|--publish)[ =](\S+)", commands)
    assert published
    assert [ports for ports in published if not ports.startswith("127.0.0.1:")] == []


def test_every_name_that_is_looked_for_is_linked(image: Path) -> None:
    links = {link.name: link.readlink() for link in (image / "etc" / "ringward" / "config").iterdir()}
    assert links == {name: image / "config" / name for name in FILE_NAMES}
