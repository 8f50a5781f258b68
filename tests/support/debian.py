"""Makes a minimal Debian in a folder, of the version that the image is built on, and adds Python and Rust to it.

Debian's own Python and Rust are too old for Ringward.
"""

import re
import shutil
import tempfile
from pathlib import Path

from tests.support.installing import run
from tests.support.programs import ROOT
from tests.support.root import as_root

_DOCKERFILE = (ROOT / "deploy/Dockerfile").read_text("utf-8")
((PYTHON_IMAGE, PYTHON_VERSION, SUITE),) = re.findall(r"^FROM (python:([\d.]+)-slim-(\w+))", _DOCKERFILE, re.MULTILINE)
(RUST_IMAGE,) = re.findall(r"^FROM (rust:\S+)", _DOCKERFILE, re.MULTILINE)


def bootstrap_debian(folder, *packages):
    """packages: to install in addition to the minimal set."""
    if Path("/usr/local/share/ca-certificates").is_dir():  # for a host behind a proxy that inspects TLS
        as_root("mkdir", "-p", folder / "usr/local/share")
        as_root("cp", "-r", "/usr/local/share/ca-certificates", folder / "usr/local/share")
    included = [f"--include={','.join(packages)}"] if packages else []
    as_root("debootstrap", "--variant=minbase", *included, SUITE, folder)


def fetch_python(folder, *, prefix):
    """Install conda-forge's Python, which needs only glibc, into a new folder. prefix: its path where it will run."""
    micromamba = shutil.which("micromamba") or Path.home() / ".local/bin/micromamba"
    options = ("--quiet", "--yes", "--always-copy", "--override-channels", "--channel", "conda-forge")
    packages = (f"python={PYTHON_VERSION}", "pip")
    run(micromamba, "create", *options, "--prefix", folder, "--relocate-prefix", prefix, *packages)


def add_python(root):
    """Put Python into /usr/local as the official image has it: with pip, and without bytecode."""
    with tempfile.TemporaryDirectory() as temporary:
        local = Path(temporary, "local")
        fetch_python(local, prefix="/usr/local")
        for program in list((local / "bin").iterdir()):
            if not program.name.startswith(("python", "pip")):
                program.unlink()
        for bytecode in list(local.rglob("__pycache__")):
            shutil.rmtree(bytecode)
        as_root("cp", "-r", local / "bin", local / "include", local / "lib", root / "usr/local")
    # Python uses Debian's CAs and time zones. It finds its libraries beside itself, and no other program must.
    as_root("ln", "-s", "/usr/lib/ssl", root / "usr/local/ssl")
    as_root("ln", "-s", "/usr/share/zoneinfo", root / "usr/local/share/zoneinfo")
    as_root("rm", root / "etc/ld.so.conf.d/libc.conf")


def add_rust(rustup_home, cargo_home):
    """Copy rustup and its active toolchain from this machine into two new folders."""
    toolchain = Path(run("rustup", "which", "rustc").strip()).parents[1]
    as_root("mkdir", "-p", rustup_home / "toolchains", cargo_home / "bin")
    as_root("cp", "-r", toolchain, rustup_home / "toolchains")
    settings = f'version = "12"\ndefault_toolchain = "{toolchain.name}"'
    as_root("sh", "-c", 'echo "$0" >"$1"', settings, rustup_home / "settings.toml")
    as_root("cp", shutil.which("rustup"), cargo_home / "bin")
    for name in ("cargo", "rustc"):
        as_root("ln", "-s", "rustup", cargo_home / "bin" / name)
