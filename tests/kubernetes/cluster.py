"""A Kubernetes cluster for tests: a real control plane, six machines in three zones, and PostgreSQL.

All of it runs in a network namespace that reaches nothing but this process's end of one cable (``host.py``). Pods are
local processes (``kubelet.py``). There is no kube-proxy, no network policy is enforced, and no operator runs.
"""

from __future__ import annotations

import compileall
import json
import os
import secrets
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

import pytest
import trustme
import yaml

from tests.kubernetes.api import API_PORT, Api, Object
from tests.kubernetes.containers import BRIDGE
from tests.kubernetes.kubelet import CUT_OFF
from tests.support.certificates import chain_of
from tests.support.chart import ROOT, tools
from tests.support.patience import PATIENCE_S
from tests.support.postgres import PostgresServer, postgres_server
from tests.support.releases import program_of, source_of
from tests.support.root import as_root, command_of_root

T = TypeVar("T")

FIRST_CHART = "0.1.0-2"
ZONE = "topology.kubernetes.io/zone"
MARKS = [pytest.mark.extended, pytest.mark.timeout(900)]


@dataclass(frozen=True)
class Cluster:
    """ca: signs the certificates of the API server and of PostgreSQL."""

    folder: Path
    api: Api
    ca: trustme.CA
    postgres: PostgresServer

    @property
    def first_chart(self) -> Path:
        """The chart of the first release that had one. Its program is the image ``ringward:first``."""
        return source_of(FIRST_CHART) / "helm" / "ringward"

    def run(self, program: str, *arguments: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run ``helm`` or ``kubectl`` against this cluster, without the user's own settings."""
        environment = {"KUBECONFIG": str(self.folder / "kubeconfig"), "HOME": str(self.folder)}
        command = [str(tools() / "bin" / program), *map(str, arguments)]
        return subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True, check=False)

    def kubectl(self, *arguments: object, stdin: str = "") -> str:
        """Return the output of a command that has to succeed."""
        done = self.run("kubectl", *arguments, stdin=stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def apply(self, *objects: Object, namespace: str = "default") -> None:
        self.kubectl("apply", "--namespace", namespace, "--filename", "-", stdin=yaml.safe_dump_all(objects))

    @contextmanager
    def zone_cut_off(self, zone: str) -> Iterator[None]:
        """The machines of a zone lose their network while the context lasts."""
        self.kubectl("annotate", "nodes", "--selector", f"{ZONE}={zone}", f"{CUT_OFF}=true")
        try:
            yield
        finally:
            self.kubectl("annotate", "nodes", "--selector", f"{ZONE}={zone}", f"{CUT_OFF}-")
            until(lambda: not self.tainted_machines(), "the zone is back")

    def tainted_machines(self) -> set[str]:
        machines = self.api.call("GET", "/api/v1/nodes")["items"]
        return {it["metadata"]["name"] for it in machines if it["spec"].get("taints")}


def until(claim: Callable[[], T], what: str) -> T:
    """Return the first true result of a claim."""
    deadline = time.monotonic() + PATIENCE_S
    while not (result := claim()):
        assert time.monotonic() < deadline, f"still waiting until {what}"
        time.sleep(0.5)
    return result


@contextmanager
def running_cluster() -> Iterator[Cluster]:
    """Run a new cluster while the context lasts. Raises RootNeeded."""
    with ExitStack() as stack:
        folder = Path(tempfile.mkdtemp(prefix="ringward-kubernetes-", dir="/tmp"))
        stack.callback(as_root, "rm", "-rf", folder)
        namespace, address = stack.enter_context(_network())
        ca = _write_credentials(folder, address)
        _write_images(folder)
        inside = command_of_root("ip", "netns", "exec", namespace)
        isolated = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
        command = [*inside, *isolated, sys.executable, "-B", "-m", "tests.kubernetes.host", folder, address, tools()]
        stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, cwd=ROOT))
        as_caller = ("setpriv", f"--reuid={os.getuid()}", f"--regid={os.getgid()}", "--clear-groups")
        postgres = stack.enter_context(
            postgres_server(host=address, through=(*inside, *as_caller), synchronous_commit="on")
        )
        _offer_tls(postgres, ca.issue_cert(address))
        cluster = Cluster(folder, Api(address, folder), ca, postgres)
        until(lambda: cluster.run("kubectl", "get", "--raw", "/readyz").returncode == 0, "the API server is ready")
        cluster.apply(*(_machine(f"{zone}{number}", zone) for zone in "abc" for number in (1, 2)))
        cluster.kubectl("create", "--filename", tools() / "crds")
        cluster.kubectl("wait", "--for=condition=Established", "crd", "--all", f"--timeout={PATIENCE_S}s")
        until(lambda: not cluster.tainted_machines(), "the machines are ready")
        yield cluster


@contextmanager
def _network() -> Iterator[tuple[str, str]]:
    """Make a namespace with a bridge that this process reaches. Yields its name and the bridge's address."""
    namespace, cable = f"ringward-kubernetes-{os.getpid()}", f"rwk{os.getpid()}"
    subnet = f"198.19.{os.getpid() % 256}"  # Source: RFC 2544
    with ExitStack() as stack:
        as_root("ip", "netns", "add", namespace)
        stack.callback(as_root, "ip", "netns", "delete", namespace)
        as_root("ip", "link", "add", cable, "type", "veth", "peer", "name", "tests", "netns", namespace)
        stack.callback(as_root, "ip", "link", "delete", cable)
        for command in (
            f"address add {subnet}.2/24 dev {cable}",
            f"link set {cable} up",
            f"-n {namespace} link add {BRIDGE} address 02:00:00:00:00:01 type bridge",  # else it changes with the ports
            f"-n {namespace} address add {subnet}.1/24 dev {BRIDGE}",
            f"-n {namespace} link set tests master {BRIDGE} up",
            f"-n {namespace} link set {BRIDGE} up",
            f"-n {namespace} link set lo up",
        ):
            as_root("ip", *command.split())
        yield namespace, f"{subnet}.1"


def _write_credentials(folder: Path, address: str) -> trustme.CA:
    ca, token = trustme.CA(), secrets.token_hex(16)
    leaf = ca.issue_cert(address)
    ca.cert_pem.write_to_path(folder / "ca.crt")
    (folder / "api.crt").write_bytes(chain_of(leaf))
    leaf.private_key_pem.write_to_path(folder / "api.key")
    (folder / "token").write_text(token)
    (folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    server = {"server": f"https://{address}:{API_PORT}", "certificate-authority": str(folder / "ca.crt")}
    config = {
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    (folder / "kubeconfig").touch(mode=0o600)
    (folder / "kubeconfig").write_text(yaml.safe_dump(config))
    return ca


def _write_images(folder: Path) -> None:
    """Describe the images that exist. A pod with any other image waits for ever."""
    home = folder / "images"
    home.mkdir()
    version = yaml.safe_load((ROOT / "helm" / "ringward" / "Chart.yaml").read_text())["appVersion"]
    programs = {
        version: f"import sys; sys.path.insert(0, {str(ROOT / 'src')!r}); from ringward.cli.main import main; main()",
        "first": program_of(FIRST_CHART),
    }
    images: dict[str, Object] = {
        "traefik:3": {"entrypoint": [str(tools() / "bin" / "traefik")], "folders": [str(tools())]},
        "example/application:1": {"entrypoint": ["tini", "--", "sleep", "infinity"]},
        "example/sql-proxy:1": {
            "entrypoint": [sys.executable, str(Path(__file__).with_name("sql_proxy.py"))],
            "folders": [sys.base_prefix, str(ROOT), sys.prefix],
        },
    }
    for tag, code in programs.items():
        script = home / f"bin-{tag}" / "ringward"
        script.parent.mkdir()
        script.write_text(f"#!{sys.executable}\n{code}\n")
        script.chmod(0o755)
        images[f"ringward:{tag}"] = {
            "entrypoint": ["tini", "--", "ringward"],
            "path": f"{script.parent}:{Path(sys.executable).parent}:/usr/bin",
            "folders": [sys.base_prefix, str(ROOT), sys.prefix, str(home)],
            "working_folder": "/etc/ringward",
        }
    for source in (
        ROOT,
        source_of(FIRST_CHART),
    ):  # pods cannot write the compiled files, and would compile at each start
        for package in (source / "src" / "ringward").iterdir():
            compileall.compile_dir(package, quiet=2)
    (folder / "images.json").write_text(json.dumps(images))


def _offer_tls(postgres: PostgresServer, leaf: trustme.LeafCert) -> None:
    data = postgres.folder / "data"
    (data / "server.crt").write_bytes(chain_of(leaf))
    leaf.private_key_pem.write_to_path(data / "server.key")
    (data / "server.key").chmod(0o600)
    os.chown(data / "server.key", data.stat().st_uid, data.stat().st_gid)
    postgres.configure(ssl="on")
    postgres.execute("SELECT pg_reload_conf()")


def _machine(name: str, zone: str) -> Object:
    labels = {"kubernetes.io/hostname": name, ZONE: zone}
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}}
