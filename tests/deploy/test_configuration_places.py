"""Where the image looks for its configuration file, by the Dockerfile's own commands in a folder of the test."""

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


def host_in(image: Path) -> str:
    """The host that a node in the image listens on."""
    (folder,) = re.findall(r"^WORKDIR /(etc/.*)$", DOCKERFILE, re.MULTILINE)
    configuration = load_configuration(flags={}, file=None, environment={"HOME": "/data"}, folder=image / folder)
    assert configuration.problems == ()
    return configuration.text("server.host")


def test_config_file_falls_back_to_the_permify_path(image: Path) -> None:
    assert host_in(image) == ""

    (image / "config" / "config.yml").write_text("server: {host: 10.0.0.3}", encoding="utf-8")
    assert host_in(image) == "10.0.0.3"

    (image / "config" / "config.yaml").write_text("server: {host: 10.0.0.1}", encoding="utf-8")
    assert host_in(image) == "10.0.0.1"

    own = image / "etc" / "ringward" / "config"
    shutil.rmtree(own)  # as a volume hides what was there
    own.mkdir()
    (own / "config.yaml").write_text("server: {host: 10.0.0.2}", encoding="utf-8")
    assert host_in(image) == "10.0.0.2"


def test_every_name_that_is_looked_for_is_linked(image: Path) -> None:
    links = {link.name: link.readlink() for link in (image / "etc" / "ringward" / "config").iterdir()}
    assert links == {name: image / "config" / name for name in FILE_NAMES}
