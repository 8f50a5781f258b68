"""Builds our image with buildah. Its two bases are stand-ins made here, so no image registry is needed."""

import fcntl
import hashlib
import os
import re
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.support.debian import PYTHON_IMAGE, RUST_IMAGE, add_python, add_rust, bootstrap_debian
from tests.support.programs import ROOT
from tests.support.root import as_root, command_of_root

IMAGE, NODE = "localhost/ringward", "node"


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


@contextmanager
def new_engine():
    made = Engine(Path(tempfile.mkdtemp(prefix="ringward-image-", dir="/var/tmp")))
    try:
        yield made
    finally:
        made.podman("rm", "--all", "--force", "--time", "0")
        made.podman("rmi", "--all", "--force")
        subprocess.run(command_of_root("umount", f"{made.folder}/root/overlay"), capture_output=True, check=False)
        as_root("rm", "-rf", "--one-file-system", made.folder)


def image_archive():
    """Return the image of this checkout as a file, which is kept in the virtual environment until a source changes.

    The variable TEST_IMAGE names a file to use instead.
    """
    if given := os.environ.get("TEST_IMAGE"):
        return Path(given)
    archive = Path(sys.prefix, f"image-{_digest_of_sources()}.tar")
    with archive.with_name("image.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not archive.exists():
            for outdated in archive.parent.glob("image-*"):
                outdated.unlink()
            with new_engine() as engine:
                _build(engine)
                engine.podman("save", "--output", archive.with_suffix(".new"), IMAGE)
            archive.with_suffix(".new").rename(archive)
    return archive


def _digest_of_sources():
    copied = re.findall(r"^!(.*)$", (ROOT / ".dockerignore").read_text("utf-8"), re.MULTILINE)
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "deploy/Dockerfile", *copied]
    digest = hashlib.sha256()
    for name in sorted(subprocess.check_output(listing, cwd=ROOT, text=True).split("\0")):
        if (ROOT / name).is_file():
            digest.update(name.encode() + (ROOT / name).read_bytes())
    return digest.hexdigest()[:12]


def _build(engine):
    python, rust = engine.folder / "python", engine.folder / "rust"
    bootstrap_debian(python, "ca-certificates", "netbase", "tzdata")
    add_python(python)
    add_rust(rust / "usr/local/rustup", rust / "usr/local/cargo")  # the Dockerfile takes nothing else from it
    path = "ENV PATH=/usr/local/bin:/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
    for root, name in ((python, PYTHON_IMAGE), (rust, RUST_IMAGE)):
        as_root("tar", "-C", root, "-cf", f"{root}.tar", ".")
        engine.podman("import", "--change", path, f"{root}.tar", name)
    # Only Docker's format has a health check.
    options = ("--isolation", "chroot", "--format", "docker", "--pull-never")
    engine.run("buildah", "build", *options, "--file", ROOT / "deploy/Dockerfile", "--tag", IMAGE, ROOT)
