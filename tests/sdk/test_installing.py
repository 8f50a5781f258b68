"""Installs the client in a fresh environment, beside Permify's client."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.support.programs import ROOT

USER_TEST = """
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool

# As a generated gRPC client does.
taken = descriptor_pb2.FileDescriptorProto(
    name="base/v1/base.proto", package="base.v1", message_type=[{"name": "Tuple"}]
)
descriptor_pool.Default().AddSerializedFile(taken.SerializeToString())

@pytest.fixture
def ringward_schema():
    return "entity user {} entity document { relation owner @user }"

@pytest.mark.parametrize("again", range(2))
def test_each_test_has_a_new_tenant(ringward_client, again):
    import permify
    assert not ringward_client.check("user:ann", "owner", "document:plan")
    ringward_client.write("document:plan#owner@user:ann")
    assert ringward_client.check("user:ann", "owner", "document:plan")
"""


@pytest.mark.extended
@pytest.mark.timeout(900)
def test_the_client_and_its_plugin_work_beside_permifys_client(tmp_path):
    source = shutil.copytree(ROOT / "sdk" / "python", tmp_path / "source", ignore=shutil.ignore_patterns("__pycache__"))
    python = tmp_path / "environment" / "bin" / "python"
    (tmp_path / "test_user.py").write_text(USER_TEST)
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "ringward").symlink_to(os.path.join(os.path.dirname(sys.executable), "ringward"))
    variables = os.environ | {"PATH": f"{tmp_path / 'bin'}{os.pathsep}{os.environ['PATH']}"}
    install = [sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-compile"]
    for command in (
        [sys.executable, "-m", "venv", "--without-pip", python.parents[1]],
        [*install, "-r", ROOT / "tests" / "clients" / "python" / "requirements.in", f"{source}[pytest]"],
        [python, "-m", "pytest", "-q", "test_user.py"],
    ):
        done = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
    assert list(python.parents[1].glob("lib/*/site-packages/ringward")) == []
