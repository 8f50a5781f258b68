"""Makes a minimal Debian in a folder, of the version that the image is built on."""

import re
from pathlib import Path

from tests.support.programs import ROOT
from tests.support.root import as_root

(SUITE,) = re.findall(r"^FROM debian:(\w+)-slim", (ROOT / "deploy/Dockerfile").read_text("utf-8"), re.MULTILINE)


def bootstrap_debian(folder, *packages):
    """packages: to install in addition to the minimal set."""
    if Path("/usr/local/share/ca-certificates").is_dir():  # for a host behind a proxy that inspects TLS
        as_root("mkdir", "-p", folder / "usr/local/share")
        as_root("cp", "-r", "/usr/local/share/ca-certificates", folder / "usr/local/share")
    included = [f"--include={','.join(packages)}"] if packages else []
    as_root("debootstrap", "--variant=minbase", *included, SUITE, folder)
