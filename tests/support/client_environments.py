"""The official clients' own environments below .venv/clients, made from their lock files on first use.

Each lies in a folder named by the hash of what it is made of, so that a changed lock file makes a new one and an
unchanged one is never made twice, however many test processes ask at once.
"""

from __future__ import annotations

import fcntl
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path

from tests.support.installing import install

CLIENTS = Path(__file__).parents[1] / "clients"
CACHE = CLIENTS.parents[1] / ".venv" / "clients"

_INSTALL_TIMEOUT_S = 900
_COMPLETE = ".complete"
_NODE_SOURCES = "package.json", "package-lock.json", ".npmrc"


def python_client() -> Path:
    """The interpreter that has the Python client."""
    return _made("python", ["requirements.txt"], _make_python) / "bin" / "python"


def node_client() -> Path:
    """The folder of modules with the Node client."""
    return _made("node", _NODE_SOURCES, _make_node) / "node_modules"


def _made(name: str, sources: Sequence[str], make: Callable[[Path, Path], None]) -> Path:
    """The folder of an environment, made unless it is there already; those of older sources are removed."""
    digest = sha256(sys.version.encode())
    for source in sources:
        digest.update((CLIENTS / name / source).read_bytes())
    folder = CACHE / f"{name}-{digest.hexdigest()[:12]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with _alone(CACHE / f"{name}.lock"):
        if not (folder / _COMPLETE).exists():
            for old in CACHE.glob(f"{name}-*"):
                shutil.rmtree(old)
            make(CLIENTS / name, folder)
            (folder / _COMPLETE).touch()
    return folder


def _make_python(source: Path, folder: Path) -> None:
    _run(sys.executable, "-m", "venv", "--without-pip", str(folder))
    install(folder, "--no-deps", "--require-hashes", "--only-binary=:all:", "-r", str(source / "requirements.txt"))


def _make_node(source: Path, folder: Path) -> None:
    folder.mkdir()
    for file in _NODE_SOURCES:
        shutil.copy(source / file, folder)
    _run("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", cwd=folder)


def _run(*command: str, cwd: Path | None = None) -> None:
    subprocess.run(command, check=True, cwd=cwd, timeout=_INSTALL_TIMEOUT_S)


@contextmanager
def _alone(lock: Path) -> Iterator[None]:
    """While no other process is in here with the same lock; its file stays."""
    with lock.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


if __name__ == "__main__":
    python_client()
    node_client()
