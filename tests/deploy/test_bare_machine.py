"""The README's commands work on a minimal Debian, for a user without sudo who has only Python, make and git."""

import os
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.support.debian import add_python, add_rust, bootstrap_debian
from tests.support.installing import committed_copy, run
from tests.support.programs import ROOT
from tests.support.root import as_root, command_of_root

USER_ID = 4242
CHECKOUT = "home/stranger/ringward"
# The mounts and all processes end with the command, since it has namespaces of its own.
NAMESPACES = ("unshare", "--mount", "--pid", "--fork", "--kill-child")
ENTER = f"""
mount -t proc proc "$0/proc"
mount --rbind /dev "$0/dev"
chroot --userspec={USER_ID}:{USER_ID} "$0" env --ignore-environment --chdir=/{CHECKOUT} "$@"
exit  # until here the shell is process 1, and reaps the servers that have detached themselves
"""
VARIABLES = {
    "HOME": "/home/stranger",
    "PATH": "/usr/local/bin:/usr/bin:/bin",
    "SSL_CERT_FILE": "/etc/ssl/certs/ca-certificates.crt",  # these two: for a host behind a proxy that inspects TLS
    "CARGO_HTTP_CAINFO": "/etc/ssl/certs/ca-certificates.crt",
    **{name: value for name, value in os.environ.items() if name.lower().endswith("_proxy")},
}
ANSWER = "user:cem edit document:budget?  denied"


@pytest.fixture
def machine(tmp_path):
    """The root folder of a Debian, with the working tree and its history in a user's home."""
    root = Path(tempfile.mkdtemp(prefix="ringward-debian-", dir="/var/tmp"))
    try:
        root.chmod(0o755)
        bootstrap_debian(root, "make", "git", "ca-certificates", "tzdata")
        add_python(root)
        as_root("cp", "/etc/hosts", root / "etc")
        as_root("chroot", root, "/usr/sbin/useradd", "--create-home", f"--uid={USER_ID}", "stranger")
        checkout = committed_copy(tmp_path / "checkout")
        run("git", "-C", checkout, "fetch", "--quiet", ROOT, "HEAD:history")
        as_root("mv", checkout, root / CHECKOUT)
        as_root("chown", "-R", f"{USER_ID}:{USER_ID}", root / CHECKOUT)
        yield root
    finally:
        as_root("rm", "-rf", "--one-file-system", root)


def output_of(root, script):
    variables = [f"{name}={value}" for name, value in VARIABLES.items()]
    command = command_of_root(*NAMESPACES, "bash", "-ec", ENTER, str(root), *variables, "bash", "-c", script)
    done = subprocess.run(command, input="", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, done.stdout[-20_000:]
    return done.stdout


def install_rust(root):
    """Leave what rustup's installer does, and a C compiler."""
    home = root / "home/stranger"
    add_rust(home / ".rustup", home / ".cargo")
    as_root("chown", "-R", f"{USER_ID}:{USER_ID}", home / ".rustup", home / ".cargo")
    as_root("chroot", root, "apt-get", "install", "--yes", "--no-install-recommends", "gcc", "libc6-dev")


@pytest.mark.extended
@pytest.mark.alone  # it runs the quick tests, on all cores
@pytest.mark.timeout(2400)
def test_make_run_test_and_cluster_need_neither_root_nor_other_programs(machine):
    assert output_of(machine, "! command -v sudo cc cargo psql redis-server serf") == ""

    without_rust = output_of(machine, "make run RUN_ONCE=1")
    assert ANSWER in without_rust
    assert re.search(r"transport +grpcio", without_rust)
    assert "The native transport needs Rust" in without_rust
    assert not re.search("building|fetching", without_rust)

    cluster = output_of(machine, "make cluster RUN_ONCE=1")
    assert re.findall(r"^fetching (\w+)", cluster, re.MULTILINE) == ["postgresql", "redis", "traefik"]
    assert "three nodes that find each other through Redis, and Traefik" in cluster
    assert ANSWER in cluster

    output_of(machine, ".venv/bin/python -m pytest --collect-only -qq")  # all tiers, without the extension

    tests = output_of(machine, "make test")
    assert re.findall(r"^fetching (\w+)", tests, re.MULTILINE) == []
    skipped = re.findall(r"^Tests skipped: (\d+)\. Reason: (.*)", tests, re.MULTILINE)
    assert not [reason for _, reason in skipped if re.search("PostgreSQL|redis|commits", reason)]
    assert any(reason.startswith("the native transport is not built") for _, reason in skipped)
    assert any(reason.startswith("serf is not installed") for _, reason in skipped)
    assert f" passed, {sum(int(count) for count, _ in skipped)} skipped" in tests.splitlines()[-1]

    install_rust(machine)
    for is_first in (True, False):
        with_rust = output_of(machine, "make run RUN_ONCE=1")
        assert re.search(r"transport +native", with_rust)
        assert ("building" in with_rust) is is_first
