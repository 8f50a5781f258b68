"""The server and the Python client work with the lowest versions of their libraries that they allow.

Those versions are installed in front of this environment, which still provides the server and the tools of the tests.
"""

import site
import sys
from pathlib import Path

import pytest

from tests.support.installing import run
from tests.support.programs import ROOT
from tests.support.running_node import running_node

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]  # downloads

SERVER_TESTS = {
    "grpc": ("transport/test_grpcio.py", "api/test_transports.py", "api/test_grpc_host.py"),
    "security": ("api/test_tls.py", "api/test_tls_files.py", "auth/test_oidc.py", "auth/test_jws.py"),
    "telemetry": ("telemetry", "node/test_exporting.py", "node/test_operating.py"),
    "storage": ("conformance/test_writing.py", "conformance/test_change_feed.py", "node/test_stores.py"),
    "cluster": ("cluster/hashring", "cluster/membership/test_dns.py", "cluster/membership/test_redis.py"),
    "commands": ("cli/node_commands", "tools/lsp"),
}
CLIENT_PROGRAMS = ("client.py", "django_backend.py", "sqlalchemy_triggers.py")
CLIENT_TEST = """
import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient
from ringward_client.fastapi import Guard

@pytest.fixture
def ringward_schema():
    return "entity user {} entity document { relation owner @user }"

def test_the_guard(ringward_client, ringward_async_client):
    ringward_client.write("document:plan#owner@user:ann")
    app, guard = FastAPI(), Guard(ringward_async_client, subject=lambda: "user:ann")
    app.get("/{name}", dependencies=[guard.require("owner", "document:{name}")])(lambda name: name)
    with TestClient(app) as browser:
        assert [browser.get(path).status_code for path in ("/plan", "/diary")] == [200, 403]
"""
PACKAGES = site.getsitepackages()[0]
BIN = Path(sys.executable).parent


def python_with_lowest(folder, project, *extras, pth):
    run(sys.executable, "-m", "venv", "--without-pip", folder)
    python = folder / "bin" / "python"
    options = ("--resolution=lowest-direct", "--only-binary=:all:", *extras)
    run(BIN / "uv", "pip", "install", "--python", python, "-r", project / "pyproject.toml", *options)
    [packages] = folder.glob("lib/*/site-packages")
    (packages / "tools.pth").write_text(pth)
    return python


@pytest.fixture(scope="module")
def server_python(tmp_path_factory):
    # Without the extra bench, whose libraries would raise the versions of others.
    pth = f"import site; site.addsitedir({PACKAGES!r})"
    return python_with_lowest(tmp_path_factory.mktemp("server"), ROOT, "--extra=gcp", "--extra=lsp", pth=pth)


@pytest.fixture(scope="module")
def client_python(tmp_path_factory):
    # A plain path leaves out the editable server, which needs a newer protobuf.
    return python_with_lowest(tmp_path_factory.mktemp("client"), ROOT / "sdk" / "python", "--all-extras", pth=PACKAGES)


@pytest.mark.parametrize("area", SERVER_TESTS)
def test_the_server_passes_its_tests(server_python, area, tmp_path):
    options = ("--quick", "-q", "--tb=short", "-pno:schemathesis", "-pno:cacheprovider", f"--basetemp={tmp_path}")
    paths = [f"tests/{path}" for path in SERVER_TESTS[area]]
    run("env", "-C", ROOT, server_python, "-m", "pytest", *options, *paths)


@pytest.mark.parametrize("program", CLIENT_PROGRAMS)
def test_the_client_runs_a_program(client_python, program, tmp_path):
    with running_node(home=tmp_path) as node:
        variables = {"GRPC": node.grpc, "REST": node.rest, "PYTHONPATH": str(ROOT / "sdk" / "python")}
        run("env", "-C", tmp_path, client_python, ROOT / "tests" / "deploy" / "client_programs" / program, **variables)


def test_the_clients_plugin_tests_a_fastapi_application(client_python, tmp_path):
    (tmp_path / "test_user.py").write_text(CLIENT_TEST)
    variables = {"PATH": str(BIN), "PYTHONPATH": str(ROOT / "sdk" / "python"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    run(client_python, "-m", "pytest", "-p", "ringward_client.pytest_plugin", tmp_path, **variables)
