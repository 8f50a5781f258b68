"""``.ci/fetch_programs.py``, against a channel on loopback. test_bare_machine.py uses the real channel."""

import hashlib
import json
import re
import signal
import socket
import subprocess
import sys
import tarfile
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from threading import Thread

import pytest

from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT

pytestmark = pytest.mark.slow

FETCH = """
import atexit, os, pathlib, sys
atexit.register(os._exit, 70)  # a shutdown of the interpreter crashes only sometimes, so always make it fail
sys.prefix = {folder!r}
import fetch_programs
fetch_programs.CHANNEL = {channel!r}
fetch_programs.LOCK = pathlib.Path(sys.prefix, "lock")
fetch_programs.LOCKED_PLATFORM = fetch_programs.rattler.Subdir.current()
fetch_programs.main()
"""


def write_program(file, output):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"#!/bin/sh\necho {output}\n")
    file.chmod(0o755)


class Machine:
    """A machine without Redis. The package in its channel has a server that prints the package's version."""

    def __init__(self, folder, channel):
        self.folder = folder
        self.fetched_server = folder / "programs/bin/redis-server"
        self._channel = channel

    def lock(self, version, *, checksum=None):
        contents = self.folder / "contents"
        write_program(contents / "bin/redis-server", version)
        (contents / "info").mkdir(exist_ok=True)
        (contents / "info/files").write_text("bin/redis-server\n")
        index = {"name": "redis-server", "version": version, "build": "0", "build_number": 0}
        (contents / "info/index.json").write_text(json.dumps(index))
        path = f"noarch/redis-server-{version}-0.tar.bz2"
        (self.folder / "noarch").mkdir(exist_ok=True)
        with tarfile.open(self.folder / path, "w:bz2") as archive:
            for name in ("info", "bin"):
                archive.add(contents / name, name)
        checksum = checksum or hashlib.sha256((self.folder / path).read_bytes()).hexdigest()
        (self.folder / "lock").write_text(json.dumps({"redis": {path: checksum}}))

    def start_fetch(self):
        command = [sys.executable, "-Bc", FETCH.format(folder=str(self.folder), channel=self._channel), "redis"]
        variables = {"PATH": f"{self.fetched_server.parent}:{self.folder}/installed", "HOME": str(self.folder)}
        return subprocess.Popen(command, cwd=ROOT / ".ci", env=variables, stderr=subprocess.PIPE, text=True)

    def fetch(self):
        """Return the standard error."""
        with self.start_fetch() as process:
            _, errors = process.communicate(timeout=PATIENCE_S)
        assert process.returncode == 0, errors
        return errors


@pytest.fixture
def machine(tmp_path):
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as server:
        Thread(target=server.serve_forever, args=[0.01]).start()
        yield Machine(tmp_path, f"http://127.0.0.1:{server.server_port}")
        server.shutdown()


def test_a_program_is_fetched_once_for_each_lock(machine):
    for version in ("7.0", "7.2"):
        machine.lock(version)
        assert "fetching redis" in machine.fetch()
        assert machine.fetch() == ""
        assert f"echo {version}" in machine.fetched_server.read_text()


def test_a_package_with_another_checksum_is_refused_and_the_next_run_recovers(machine):
    machine.lock("7.0", checksum="0" * 64)
    assert "warning: redis is not installed, and can't be fetched" in machine.fetch()
    assert not machine.fetched_server.is_symlink()
    machine.lock("7.0")
    machine.fetch()
    assert machine.fetched_server.exists()


def test_ctrl_c_ends_a_download_and_the_next_run_leaves_nothing_of_it(machine):
    machine.lock("7.0")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        stalled = Machine(machine.folder, f"http://127.0.0.1:{silent.getsockname()[1]}")
        with stalled.start_fetch() as process, silent.accept()[0]:
            process.send_signal(signal.SIGINT)
            _, errors = process.communicate(timeout=PATIENCE_S)
    assert (process.returncode, errors.splitlines()[1:]) == (-signal.SIGINT, [])
    machine.fetch()
    assert {each.name for each in (machine.folder / "programs").iterdir()} == {"bin", "redis", "redis.lock"}


def test_an_installed_program_replaces_the_fetched_one(machine):
    machine.lock("7.0")
    machine.fetch()
    assert machine.fetched_server.exists()
    write_program(machine.folder / "installed/redis-server", "")
    assert machine.fetch() == ""
    assert not machine.fetched_server.is_symlink()


def test_the_lock_has_the_versions_that_the_script_names():
    pins = re.findall(r'"([\w-]+)==([\d.]+)"', (ROOT / ".ci/fetch_programs.py").read_text("utf-8"))
    lock = (ROOT / ".ci/programs.lock").read_text("utf-8")
    assert pins
    assert [name for name, version in pins if f"/{name}-{version}-" not in lock] == []


SOLVE = """
import asyncio, sys, fetch_programs
fetch_programs.CHANNEL = sys.argv[1]
program = fetch_programs.Program(["server"], [], bool)
print(*sorted(asyncio.run(fetch_programs.solve(program, fetch_programs.rattler.Subdir(sys.argv[2])))))
"""


@pytest.mark.parametrize(
    ("platform", "needs", "system"),
    [("osx-arm64", "__osx >=11.0", "osx"), ("osx-64", "__osx >=11.0", "osx"), ("linux-aarch64", "__glibc", "linux")],
)
def test_packages_are_chosen_for_the_system_of_an_unlocked_platform(tmp_path, platform, needs, system):
    def package(name, build, *depends):
        fields = {"name": name, "version": "1", "build": build, "build_number": 0, "sha256": "0" * 64}
        return {f"{name}-1-{build}.tar.bz2": fields | {"depends": depends}}

    helpers = package("helper", "osx", "__osx") | package("helper", "linux", "__linux")
    for subdir, packages in ((platform, package("server", "0", needs, "__unix", "helper")), ("noarch", helpers)):
        (tmp_path / subdir).mkdir()
        (tmp_path / subdir / "repodata.json").write_text(json.dumps({"info": {"subdir": subdir}, "packages": packages}))
    command = [sys.executable, "-Bc", SOLVE, tmp_path.as_uri(), platform]
    done = subprocess.run(
        command, cwd=ROOT / ".ci", env={"HOME": str(tmp_path)}, capture_output=True, text=True, check=False
    )
    assert set(done.stdout.split()) == {f"{platform}/server-1-0.tar.bz2", f"noarch/helper-1-{system}.tar.bz2"}, (
        done.stderr
    )
