"""Runs the balancers' files in deploy/, and those of ``ringward local-cluster``, in front of three nodes on loopback.

Only addresses and folders are replaced. The balancer listens on 127.0.0.1, and each node on an address of its own.
"""

import os
import re
from contextlib import contextmanager
from pathlib import Path

from ringward.demo.balancers import configure_balancer
from ringward.demo.layout import ClusterLayout, NodeLayout, NodePorts
from ringward.demo.programs import Programs
from tests.support.chart import tools
from tests.support.processes import OwnProcess
from tests.support.programs import ROOT

BALANCERS = ("envoy", "haproxy", "nginx", "local-haproxy", "local-traefik")
HOSTS = {name: f"127.0.1.{name}" for name in "123"}
USUAL_PORTS = ("3476", "3478", "8404", "9464")

_ENVOY = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "ringward/envoy-1.39.3/envoy/_bin/envoy")
# Under root, nginx's worker would become nobody, who cannot write to the test's folder.
_NGINX_OPTIONS = "daemon off; user root;" if os.getuid() == 0 else "daemon off;"
_DEPLOYED = {
    "envoy": ("envoy.yaml", [str(_ENVOY), "--disable-hot-restart", "--concurrency", "1", "--config-path"]),
    "haproxy": ("haproxy.cfg", ["env", "PLAIN_TEXT=1", "COMPOSE=1", "haproxy", "-f"]),
    "nginx": ("nginx.conf", ["nginx", "-e", "stderr", "-g", _NGINX_OPTIONS, "-c"]),
}
_WITH_USUAL_FILE_LIMIT = ["sh", "-c", 'ulimit -Sn 1024 && exec "$@"', "sh"]  # that of a shell, and of systemd


@contextmanager
def running_balancer(name, ports, folder, edit=str):
    """ports: a free port for each usual one. edit: changes the text of each configuration file."""
    folder = folder / name
    folder.mkdir()
    command = _write_deployed(name, folder) if name in _DEPLOYED else _write_generated(name, folder)
    for file in folder.iterdir():
        file.write_text(_on_loopback(edit(file.read_text()), ports, folder))
    process = OwnProcess([*_WITH_USUAL_FILE_LIMIT, *command], folder / "balancer.log")
    process.start()
    try:
        for usual in ("3476", "3478"):
            process.wait_until_listening(ports[usual])
        yield
    finally:
        process.end()  # killing nginx would leave its worker


def _write_deployed(name, folder):
    file, command = _DEPLOYED[name]
    (folder / file).write_text((ROOT / "deploy" / name / file).read_text())
    return [*command, str(folder / file)]


def _write_generated(name, folder):
    """The local cluster's nodes differ by their ports, which are replaced by the names and ports of deploy/."""
    nodes = [NodeLayout(f"node-{n}", "", NodePorts(int(f"7800{n}"), int(f"7600{n}"), 0, 0, 0)) for n in HOSTS]
    layout = ClusterLayout(folder, nodes, postgres=0, redis=0, grpc=3478, rest=3476, page=8404)
    haproxy, traefik = ("haproxy", "") if name == "local-haproxy" else ("", str(tools() / "bin/traefik"))
    command = configure_balancer(Programs("", "", "", "", haproxy, traefik), layout).command
    for file in folder.iterdir():
        text = re.sub(r"127\.0\.0\.1:(7[68])00(\d)", r"node-\2:34\1", file.read_text())
        file.write_text(re.sub(r"port 7600\d", "port 3476", text))
    return command


def _on_loopback(text, ports, folder):
    text = text.replace("node-", "127.0.1.").replace("0.0.0.0", "127.0.0.1")
    text = re.sub(r"(?<=bind ):|(?<=listen )", "127.0.0.1:", text)
    text = re.sub(rf"(?<=[: ])({'|'.join(ports)})\b", lambda usual: str(ports[usual[0]]), text)
    temporary = (f"{kind}_temp_path {folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    return text.replace("\nhttp {", f"\npid {folder}/pid;\nhttp {{{''.join(temporary)}")
