"""Runs the image with podman."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from ringward.version import installed_version
from tests.support.image import IMAGE, NODE, image_archive, new_engine
from tests.support.programs import ROOT

MEMORY_LIMIT = 512 * 2**20
# By default podman raises the limits on files and processes, which it may not do inside another container.
CONFINED = f"""
--read-only --read-only-tmpfs=false --tmpfs /tmp --cap-drop all --security-opt no-new-privileges --network none
--memory {MEMORY_LIMIT} --ulimit nofile=1024:1024 --ulimit nproc=4096:4096
""".split()
# The container has no network, so further loopback addresses stand for its other interfaces.
LISTENING_HOSTS = """
import socket
hosts = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
print(*(host for host in hosts if not all(socket.socket().connect_ex((host, port)) for port in (3476, 3478))))
"""
SCHEMA = "entity user {}\nentity document {\n relation owner @user\n permission view = owner\n}"


@pytest.fixture
def engine():
    with new_engine() as made:
        yield made


@pytest.mark.extended
@pytest.mark.timeout(2400)  # installs Debian and Python, and compiles the native transport
def test_the_image_serves_confined_and_keeps_its_data_over_a_restart(engine):
    engine.podman("load", "--input", image_archive())
    # The health check passes only if it and the node agree on this port.
    config = engine.folder / "config.yml"
    config.write_text("server: {grpc: {port: 4000}}", encoding="utf-8")
    config.chmod(0o644)
    configured = ("--volume", f"{config}:/config/config.yml:ro", "--env", "RINGWARD_ADDRESS=localhost:4000")
    engine.podman("create", "--name", NODE, *CONFINED, *configured, "--env", "RINGWARD_GRPC_TRANSPORT=native", IMAGE)

    start(engine)
    assert engine.in_node("ringward", "version") == f"v{installed_version()}"
    ensure_confined(engine)
    ensure_nothing_installs_or_compiles(engine)
    ensure_the_sbom_lists_what_runs(engine)
    ensure_every_packaged_file_is_installed(engine)
    ensure_a_start_compiles_no_module(engine)
    engine.in_node("ringward", "schema", "write", "-", stdin=SCHEMA)
    engine.in_node("ringward", "data", "write", "document:1#owner@user:ann")
    stop(engine)

    start(engine)
    assert engine.in_node("ringward", "check", "user:ann", "view", "document:1").endswith("allowed")
    assert engine.in_node("ringward", "check", "user:bob", "view", "document:1", check=False).endswith("denied")
    stop(engine)


@pytest.mark.extended
@pytest.mark.timeout(2400)
def test_the_image_listens_on_every_interface_unless_a_host_is_configured(engine):
    engine.podman("load", "--input", image_archive())
    config = engine.folder / "config.yaml"
    config.write_text("server: {host: 127.0.0.3}", encoding="utf-8")
    config.chmod(0o644)
    ways = {
        "127.0.0.1 127.0.0.2 127.0.0.3": (IMAGE,),
        "127.0.0.1": (IMAGE, "serve", "--server-host=127.0.0.1"),
        "127.0.0.2": ("--env", "PERMIFY_SERVER_HOST=127.0.0.2", IMAGE),
        "127.0.0.3": ("--volume", f"{config}:/config/config.yaml:ro", IMAGE),
    }
    for hosts, arguments in ways.items():
        engine.podman("create", "--replace", "--name", NODE, *CONFINED, *arguments)
        start(engine)
        assert engine.in_node("python", "-c", LISTENING_HOSTS) == hosts
        stop(engine)


def start(engine):
    """Start the container, and wait until the image's own health check passes."""
    engine.podman("start", NODE)
    while engine.run("podman", "healthcheck", "run", NODE, check=False).returncode != 0:
        assert state_of(engine)["Running"], engine.run("podman", "logs", NODE).stderr


def stop(engine):
    engine.podman("kill", "--signal", "TERM", NODE)
    assert engine.podman("wait", NODE) == "0", engine.run("podman", "logs", NODE).stderr
    assert not state_of(engine)["OOMKilled"]


def state_of(engine):
    return json.loads(engine.podman("inspect", "--format", "{{json .State}}", NODE))


def ensure_confined(engine):
    status = dict(line.split(":", 1) for line in engine.in_node("cat", "/proc/1/status").splitlines())
    assert (set(status["Uid"].split()), int(status["CapBnd"], 16)) == ({"10001"}, 0)
    mounts = {line.split()[1]: line.split()[3] for line in engine.in_node("cat", "/proc/mounts").splitlines()}
    assert [mounts[place][:2] for place in ("/", "/data", "/tmp")] == ["ro", "rw", "rw"]
    code = "from ringward.text.memory_limit import usable_memory_bytes as limit; print(limit())"
    assert int(engine.in_node("python", "-c", code)) == MEMORY_LIMIT  # from which the node derives its budgets


def ensure_nothing_installs_or_compiles(engine):
    names = "pip|pip3|ensurepip|cc|gcc|cargo|rustc|rustup"
    search = ("find", "/opt", "/usr/bin", "/usr/local", "-regextype", "egrep", "-regex", f".*/({names})")
    assert engine.in_node(*search) == ""


def ensure_a_start_compiles_no_module(engine):
    """The file system is read-only, so a module with outdated bytecode would be compiled at every start."""
    log = engine.in_node("sh", "-c", "python -v -c 'import ringward.cli.serve_commands.serve' 2>&1")
    loaded = re.findall(r"^# code object from '?([^']*?)'?$", log, re.MULTILINE)
    assert {Path(file).suffix for file in loaded} == {".pyc"}


def ensure_the_sbom_lists_what_runs(engine):
    sbom = json.loads(engine.in_node("cat", "/opt/ringward/sbom.cdx.json"))
    assert (sbom["bomFormat"], sbom["metadata"]["component"]["name"]) == ("CycloneDX", "ringward")
    named = {component["name"] for component in sbom["components"]}
    assert {"grpcio", "asyncpg", "alembic", "uvloop"} <= named
    assert not {"setuptools-rust", "pip", "setuptools", "pytest", "cyclonedx-bom"} & named
    crates = {part["name"] for part in sbom["components"] if part.get("purl", "").startswith("pkg:cargo/")}
    assert {"hyper", "tokio", "pyo3", "rustls"} <= crates
    assert not {"proptest", "ringward-native"} & crates


def ensure_every_packaged_file_is_installed(engine):
    """The packages at the root of the repository are linked into src, and must be copied with their data files."""
    listing = engine.in_node("sh", "-c", "cd /opt/ringward/lib/python3.*/site-packages/ringward && find -type f")
    installed = {line.removeprefix("./") for line in listing.splitlines()}
    copied = re.findall(r"^!(.*)$", (ROOT / ".dockerignore").read_text("utf-8"), re.MULTILINE)
    packages = [name for name in copied if (ROOT / name / "__init__.py").exists()]
    names = subprocess.check_output(["git", "ls-files", "--", *packages], cwd=ROOT, text=True).splitlines()
    assert [
        name for name in names if (ROOT / name).exists() and not name.endswith(".md") and name not in installed
    ] == []
