"""Builds the image with buildah and runs it with podman. debootstrap makes its base, so no image registry is needed."""

import json
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

from ringward.version import installed_version
from tests.deploy.debian import bootstrap_debian
from tests.support.programs import ROOT
from tests.support.root import as_root, command_of_root

BASE, IMAGE, NODE = "localhost/base", "localhost/ringward", "node"
MEMORY_LIMIT = 512 * 2**20
# By default podman raises the limits on files and processes, which it may not do inside another container.
CONFINED = f"""
--read-only --read-only-tmpfs=false --tmpfs /tmp --cap-drop all --security-opt no-new-privileges --network none
--memory {MEMORY_LIMIT} --ulimit nofile=1024:1024 --ulimit nproc=4096:4096
""".split()
SCHEMA = "entity user {}\nentity document {\n relation owner @user\n permission view = owner\n}"


class Engine:
    """buildah and podman, with their images, containers and volumes in one folder."""

    def __init__(self, folder):
        self.folder = folder

    def run(self, program, *arguments, stdin="", check=True):
        storage = ("--root", f"{self.folder}/root", "--runroot", f"{self.folder}/run")
        runtime = ("--runtime", "runc") if program == "podman" else ()  # crun refuses a host with hybrid cgroups
        command = command_of_root(program, *storage, *runtime, *map(str, arguments))
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
        assert done.returncode == 0 or not check, (done.stdout + done.stderr)[-9000:]
        return done

    def podman(self, *arguments, **options):
        return self.run("podman", *arguments, **options).stdout.strip()

    def in_node(self, *command, **options):
        return self.podman("exec", "--interactive", NODE, *command, **options)


@pytest.fixture
def engine():
    made = Engine(Path(tempfile.mkdtemp(prefix="ringward-image-", dir="/var/tmp")))
    yield made
    made.podman("rm", "--all", "--force", "--time", "0")
    made.podman("rmi", "--all", "--force")
    subprocess.run(command_of_root("umount", f"{made.folder}/root/overlay"), capture_output=True, check=False)
    as_root("rm", "-rf", "--one-file-system", made.folder)


@pytest.mark.extended
@pytest.mark.timeout(2400)  # installs Debian twice over, and compiles the native transport
def test_the_image_serves_confined_and_keeps_its_data_over_a_restart(engine):
    """One test, so that parallel workers don't each build the image."""
    build(engine)
    # The health check passes only if it and the node agree on this port.
    config = engine.folder / "config.yml"
    config.write_text("server: {grpc: {port: 4000}}", encoding="utf-8")
    config.chmod(0o644)
    configured = ("--volume", f"{config}:/config/config.yml:ro", "--env", "RINGWARD_ADDRESS=localhost:4000")
    engine.podman("create", "--name", NODE, *CONFINED, *configured, "--env", "RINGWARD_GRPC_TRANSPORT=native", IMAGE)

    start(engine)
    assert engine.in_node("ringward", "version") == f"v{installed_version()}"
    ensure_confined(engine)
    ensure_the_sbom_lists_what_runs(engine)
    ensure_every_packaged_file_is_installed(engine)
    engine.in_node("ringward", "schema", "write", "-", stdin=SCHEMA)
    engine.in_node("ringward", "data", "write", "document:1#owner@user:ann")
    stop(engine)

    start(engine)
    assert engine.in_node("ringward", "check", "user:ann", "view", "document:1").endswith("allowed")
    assert engine.in_node("ringward", "check", "user:bob", "view", "document:1", check=False).endswith("denied")
    stop(engine)


def build(engine):
    base = engine.folder / "base"
    bootstrap_debian(base)
    as_root("tar", "-C", base, "-cf", f"{base}.tar", ".")
    engine.podman("import", f"{base}.tar", BASE)
    # Only Docker's format has a health check.
    options = ("--isolation", "chroot", "--format", "docker", "--pull-never", "--from", BASE)
    engine.run("buildah", "build", *options, "--file", ROOT / "deploy/Dockerfile", "--tag", IMAGE, ROOT)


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
    code = "from ringward.text.value_forms import usable_memory_bytes as limit; print(limit())"
    assert int(engine.in_node("python", "-c", code)) == MEMORY_LIMIT  # from which the node derives its budgets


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
