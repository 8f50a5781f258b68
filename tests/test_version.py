"""The command that installs an extra."""

from __future__ import annotations

import json
import shlex
import sys

import pytest

from ringward.version import install_command


@pytest.fixture
def installed_from(tmp_path, monkeypatch):
    """Writes the metadata that pip leaves, in front of that of the real installation."""
    metadata = tmp_path / "ringward-0.1.0.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text("Name: ringward\nVersion: 0.1.0\n")
    monkeypatch.syspath_prepend(tmp_path)
    return lambda origin: (metadata / "direct_url.json").write_text(json.dumps(origin))


@pytest.mark.parametrize(("dir_info", "flags"), [({}, []), ({"editable": True}, ["-e"])])
def test_the_command_names_the_checkout(installed_from, tmp_path, dir_info, flags):
    checkout = tmp_path / "my code"
    checkout.mkdir()
    (checkout / "pyproject.toml").touch()
    installed_from({"url": checkout.as_uri(), "dir_info": dir_info})
    assert shlex.split(install_command("gcp")) == [sys.executable, "-m", "pip", "install", *flags, f"{checkout}[gcp]"]


@pytest.mark.parametrize("origin", [{}, {"url": "file:///gone", "dir_info": {}}])
def test_without_a_checkout_it_asks_for_one(installed_from, origin):
    installed_from(origin)
    assert install_command("gcp").endswith("pip install '.[gcp]' in a checkout of Ringward")
