"""Runs the balancers' files in deploy/, and those of ``ringward local-cluster``, in front of three nodes on loopback.

Only addresses and folders are replaced. The balancer listens on 127.0.0.1, and each node on an address of its own, as
the first node of a machine. The other nine nodes in the files of deploy/ are not running.

Each program is the first of its name on the PATH, except ``nginx-newest``, which ``.ci/install-extended`` provides.
"""

import os
import re
import shutil
import ssl
import subprocess
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import grpc
import trustme

from ringward.tools.demo.balancers import configure_balancer
from ringward.tools.demo.layout import ClusterLayout, NodeLayout, NodePorts
from ringward.tools.demo.programs import Programs
from tests.support.certificates import Files
from tests.support.chart import tools
from tests.support.processes import OwnProcess, free_port
from tests.support.programs import ROOT

DEPLOYED = ("envoy", "haproxy", "nginx", "nginx-newest")
BALANCERS = [(name, True) for name in DEPLOYED] + [
    (name, False) for name in (*DEPLOYED, "local-haproxy", "local-traefik")
]
"""Each balancer, and whether its file has TLS."""

NODE_NAME = "ringward.internal"
HOSTS = {name: f"127.0.1.{name}" for name in "123"}
USUAL_PORTS = ("3476", "3478", "8404", "9464")

_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "ringward")
_ENVOY = shutil.which("envoy") or str(_CACHE / "envoy-1.39.3/envoy/_bin/envoy")
_NEWEST_NGINX = str(_CACHE / "nginx-1.31.1/bin/nginx")
# Unlike Debian's build, that of conda-forge defaults to the group "nobody", which Debian lacks.
_NGINX_OPTIONS = ("-e", "stderr", "-g", "daemon off; user nobody nogroup;", "-c")
_COMMANDS = {
    "envoy": ("envoy/envoy.yaml", [_ENVOY, "--disable-hot-restart", "--concurrency", "1", "--config-path"]),
    "haproxy": ("haproxy/haproxy.cfg", ["haproxy", "-f"]),
    "nginx": ("nginx/nginx.conf", ["nginx", *_NGINX_OPTIONS]),
    "nginx-newest": ("nginx/nginx.conf", [_NEWEST_NGINX, *_NGINX_OPTIONS]),
}
_WITH_USUAL_FILE_LIMIT = ["sh", "-c", 'ulimit -Sn 1024 && exec "$@"', "sh"]  # that of a shell, and of systemd


class Tls:
    """The certificates of a balancer and of its nodes. Their CAs differ, so neither can pass for the other.

    balancer: the folder that replaces /etc/ringward-balancer. node: the files that all nodes share.
    """

    def __init__(self, folder):
        self.nodes_ca, self._public_ca = trustme.CA(), trustme.CA()
        self.balancer, self.node = folder / "ringward-balancer", Files(folder / "node")
        self.balancer.mkdir()
        self.node.folder.mkdir()
        Files(self.balancer).write(self._public_ca.issue_cert("127.0.0.1"))
        self.nodes_ca.cert_pem.write_to_path(self.balancer / "ca.crt")
        self.node.write(self.nodes_ca.issue_cert(NODE_NAME))

    def client_context(self):
        return ssl.create_default_context(cadata=self._public_ca.cert_pem.bytes().decode())

    def client_credentials(self):
        return grpc.ssl_channel_credentials(self._public_ca.cert_pem.bytes())

    def channel_to_node(self, address):
        credentials = grpc.ssl_channel_credentials(self.nodes_ca.cert_pem.bytes())
        return grpc.aio.secure_channel(address, credentials, [("grpc.ssl_target_name_override", NODE_NAME)])


def haproxy_release():
    """Such as ``(2, 6)``."""
    text = subprocess.check_output(["haproxy", "-v"], text=True)
    return tuple(map(int, re.search(r"version (\d+)\.(\d+)", text).groups()))


@contextmanager
def running_balancer(name, ports, folder, tls, edit=str, *, options=()):
    """Run a balancer, and yield its process.

    ports: a free port for each usual one. tls: None for plain text. edit: changes the text of each file. options: are
    added to the command.
    """
    folder = folder / name
    folder.mkdir()
    command = _write_deployed(name, folder, tls) if name in DEPLOYED else _write_generated(name, folder)
    # Under root, nginx's worker becomes nobody, who cannot reach the test's folder.
    with TemporaryDirectory(prefix="ringward-balancer-", dir="/tmp") as spool:
        for file in folder.iterdir():
            text = _on_loopback(edit(file.read_text()), ports, spool)
            file.write_text(text.replace("/etc/ringward-balancer", str(tls.balancer)) if tls else text)
        process = OwnProcess([*_WITH_USUAL_FILE_LIMIT, *command, *options], folder / "balancer.log")
        process.start()
        try:
            for usual in ("3476", "3478"):
                process.wait_until_listening(ports[usual])
            yield process
        finally:
            process.end()  # killing nginx would leave its worker


def _write_deployed(name, folder, tls):
    file, command = _COMMANDS[name]
    source = file.replace(".", "-tls.") if tls else file
    text = (ROOT / "deploy" / source).read_text()
    if os.getuid() != 0:  # only root can change its user
        text = re.sub(r"(?m)^  (user|group) haproxy.*\n", "", text)
    copy = folder / Path(file).name
    copy.write_text(text)
    return [*command, str(copy)]


def _write_generated(name, folder):
    """The local cluster's nodes differ by their ports, which are replaced by the names and ports of deploy/."""
    nodes = [NodeLayout(f"node-{n}", "", NodePorts(int(f"7800{n}"), int(f"7600{n}"), 0, 0, 0)) for n in HOSTS]
    layout = ClusterLayout(folder, nodes, postgres=0, redis=0, grpc=3478, rest=3476, page=8404)
    haproxy, traefik = ("haproxy", "") if name == "local-haproxy" else ("", _traefik())
    command = configure_balancer(Programs("", "", "", "", haproxy, traefik), layout).command
    for file in folder.iterdir():
        text = re.sub(r"127\.0\.0\.1:(7[68])00(\d)", r"node-\2:34\1", file.read_text())
        file.write_text(re.sub(r"port 7600\d", "port 3476", text))
    return command


def _traefik():
    return shutil.which("traefik") or str(tools() / "bin/traefik")


def _on_loopback(text, ports, folder):
    text = re.sub(r"(node|machine)-(?=\d)", "127.0.1.", text).replace("0.0.0.0", "127.0.0.1")
    text = re.sub(r"(?<=bind ):|(?<=listen )(?=\d)", "127.0.0.1:", text)
    not_running = {str(first + node): free_port() for first in (3500, 3600) for node in (2, 3, 4)}
    ports = {**ports, **not_running, "3501": ports["3478"], "3601": ports["3476"]}
    text = re.sub(rf"(?<=[: ])({'|'.join(ports)})\b", lambda usual: str(ports[usual[0]]), text)
    temporary = (f"{kind}_temp_path {folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    return text.replace("\nhttp {", f"\npid {folder}/pid;\nhttp {{{''.join(temporary)}")
