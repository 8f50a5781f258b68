"""Runs the containers of one pod as local processes.

A pod has a network namespace. A container is a bubblewrap sandbox with the pod's user and groups, and a read-only root
made of this machine's programs. Its volumes are at their mount paths, with the owners and modes that the kubelet gives
them. Limits of memory and CPU are not applied.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from tests.kubernetes.api import Object

BRIDGE = "pods"

_SYSTEM = ("/usr", "/bin", "/lib", "/lib64", "/etc/alternatives", "/etc/ld.so.cache", "/etc/nsswitch.conf", "/etc/ssl")


@dataclass(frozen=True)
class Image:
    """Stands in for an image. path: its PATH. folders: what it needs of this machine besides the system's programs."""

    entrypoint: Sequence[str]
    path: str = "/usr/bin"
    folders: Sequence[str] = ()
    working_folder: str = "/"


@dataclass(frozen=True)
class Container:
    """A started container. pid: its first process."""

    process: subprocess.Popen[bytes]
    pid: int

    def send(self, signal: int) -> None:
        """Send a signal to its first process, if it still runs."""
        if self.process.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, signal)


class Sandbox:
    """The network and the files of a pod. host: the address of the bridge, and of DNS."""

    def __init__(self, pod: Object, folder: Path, *, address: str, host: str) -> None:
        self._pod, self._folder, self.address = pod, folder, address
        self._security = pod["spec"].get("securityContext", {})
        self._read_only: set[str] = set()  # volumes that the kubelet writes, whatever their mounts say
        self._name = f"pod{address.rpartition('.')[2]}"
        (folder / "volumes").mkdir(parents=True)
        search = f"{pod['metadata']['namespace']}.svc.cluster.local svc.cluster.local cluster.local"
        (folder / "resolv.conf").write_text(f"nameserver {host}\nsearch {search}\noptions ndots:5\n")
        (folder / "hosts").write_text(f"127.0.0.1 localhost\n{address} {pod['metadata']['name']}\n")
        ip(
            f"netns add {self._name}",
            f"link add {self._name} type veth peer name eth0 netns {self._name}",
            f"link set {self._name} master {BRIDGE} up",
        )
        ip(f"address add {address}/24 dev eth0", "link set eth0 up", "link set lo up", namespace=self._name)

    def connect(self, *, is_connected: bool) -> None:
        """Attach the pod to the bridge, or detach it: then packets are lost, and neither side is told."""
        ip(f"link set {self._name} {f'master {BRIDGE}' if is_connected else 'nomaster'}")

    def close(self) -> None:
        """Remove the network."""
        ip(f"link delete {self._name}", f"netns delete {self._name}")

    def link_volume(self, name: str, target: Path, *, mode: int) -> None:
        """Make a volume of a folder, which is created if it is missing."""
        target.mkdir(parents=True, exist_ok=True)
        self._set_access(target, mode, for_group=0o2770)
        (self._folder / "volumes" / name).symlink_to(target)

    def write_volume(self, name: str, files: Mapping[str, bytes], *, mode: int) -> None:
        """Replace the files of a volume atomically, as the kubelet does: they are links through ``..data``."""
        volume = self._folder / "volumes" / name
        volume.mkdir(exist_ok=True)
        self._read_only.add(name)
        old_versions = [it for it in volume.glob("..*") if not it.is_symlink()]
        version = Path(tempfile.mkdtemp(prefix="..", dir=volume))
        version.chmod(0o755)
        for file, content in files.items():
            (version / file).write_bytes(content)
            self._set_access(version / file, mode, for_group=0o440)
        (volume / "..next").symlink_to(version.name)
        (volume / "..next").replace(volume / "..data")
        for file in files:
            if not (volume / file).is_symlink():
                (volume / file).symlink_to(f"..data/{file}")
        for old in old_versions:
            shutil.rmtree(old)

    def start(self, spec: Object, image: Image, environment: Mapping[str, str], command: Sequence[str]) -> Container:
        """Run a command in the container of that spec. Its output is added to the container's log."""
        words = [expand(word, environment) for word in command]
        reader, writer = os.pipe()
        with (self._folder / f"{spec['name']}.log").open("ab") as log, os.fdopen(reader) as info:
            process = subprocess.Popen(
                [
                    *("nsenter", f"--net=/run/netns/{self._name}", "bwrap", "--info-fd", str(writer)),
                    *("--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", self._pod["metadata"]["name"]),
                    *self._mounts(spec, image),
                    *("--setenv", "PATH", image.path, "--chdir", spec.get("workingDir", image.working_folder)),
                    *("/usr/bin/setpriv", *self._identity(spec), *words),
                ],
                env={"PATH": os.environ["PATH"], "HOME": "/data", **environment},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=[writer],
            )
            os.close(writer)
            return Container(process, json.load(info)["child-pid"])

    def _set_access(self, path: Path, mode: int, *, for_group: int) -> None:
        """Root owns a volume's files. Only with an fsGroup do they get that group, and further bits for it."""
        if "fsGroup" in self._security:
            os.chown(path, 0, self._security["fsGroup"])
            mode |= for_group
        path.chmod(mode)

    def _identity(self, spec: Object) -> list[str]:
        security = self._security | spec.get("securityContext", {})
        user = security.get("runAsUser", 65534)
        groups = f"--groups={security['fsGroup']}" if "fsGroup" in security else "--clear-groups"
        return [f"--reuid={user}", f"--regid={security.get('runAsGroup', user)}", groups]

    def _mounts(self, spec: Object, image: Image) -> list[str]:
        mounts = [("--ro-bind-try", path, path) for path in _SYSTEM]
        mounts += [("--ro-bind", str(self._folder / file), f"/etc/{file}") for file in ("hosts", "resolv.conf")]
        for mount in spec.get("volumeMounts", ()):
            source = self._folder / "volumes" / mount["name"] / mount.get("subPath", "")
            is_read_only = mount.get("readOnly") or mount["name"] in self._read_only
            mounts.append(("--ro-bind" if is_read_only else "--bind", str(source), mount["mountPath"]))
        mounts += [("--ro-bind", folder, folder) for folder in image.folders]  # last: they may be below /tmp
        words = ["--proc", "/proc", "--dev", "/dev", "--dir", "/etc", "--dir", image.working_folder]
        for how, source, target in mounts:
            for parent in reversed(Path(target).parents[:-1]):  # left to bubblewrap, only root could enter them
                words += ["--dir", str(parent)]
            words += [how, source, target]
        return [*words, "--remount-ro", "/"]


def expand(text: str, environment: Mapping[str, str]) -> str:
    """Replace each ``$(NAME)`` that names a variable."""
    return re.sub(r"\$\((\w+)\)", lambda found: environment.get(found[1], found[0]), text)


def ip(*commands: str, namespace: str = "") -> None:
    """Run commands of iproute2."""
    words = ["ip", *(("-n", namespace) if namespace else ()), "-batch", "-"]
    subprocess.run(words, input="\n".join(commands), text=True, check=True)
