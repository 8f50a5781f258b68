"""Runs a cluster: ``python -m tests.kubernetes.host FOLDER ADDRESS TOOLS``, as root.

It starts etcd, the API server, the controller manager and the scheduler, and stands in for kubelets and cluster DNS.
It is the first process of a PID namespace and exits when its standard input closes, which ends all that it started.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from threading import Thread

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from tests.kubernetes.api import API_PORT, Api, Object
from tests.kubernetes.containers import Image
from tests.kubernetes.kubelet import Kubelet

_ETCD = "http://127.0.0.1:2379"
_DNS_TTL_S = 5


def main() -> None:
    folder, address, tools = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
    os.environ["PATH"] = f"{tools}/bin:/usr/sbin:/usr/bin"
    os.chdir(folder)
    os.umask(0o022)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)  # for the names of the pods' networks
    api = Api(address, folder)
    images = {name: Image(**image) for name, image in json.loads(Path("images.json").read_text()).items()}
    Thread(target=_run_control_plane, args=(api,), daemon=True).start()
    Thread(target=_serve_dns, args=(api,), daemon=True).start()
    Thread(target=Kubelet(api, folder, images).run, daemon=True).start()
    sys.stdin.read()
    os._exit(0)


def _run_control_plane(api: Api) -> None:
    _start("etcd", "--data-dir=/run/etcd", f"--listen-client-urls={_ETCD}", f"--advertise-client-urls={_ETCD}")
    _start(
        "kube-apiserver",
        f"--etcd-servers={_ETCD}",
        f"--advertise-address={api.address}",
        f"--secure-port={API_PORT}",
        "--tls-cert-file=api.crt",
        "--tls-private-key-file=api.key",
        "--token-auth-file=tokens.csv",
        "--authorization-mode=RBAC",
        "--service-cluster-ip-range=10.96.0.0/16",
        "--service-account-issuer=https://kubernetes.default.svc",
        "--service-account-key-file=api.key",
        "--service-account-signing-key-file=api.key",
    )
    while not _is_up(api):
        time.sleep(0.5)
    common = ("--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false")
    _start("kube-scheduler", *common)
    _start(
        "kube-controller-manager",
        *common,
        "--root-ca-file=ca.crt",
        "--service-account-private-key-file=api.key",
        "--flex-volume-plugin-dir=/run/flex",
        "--node-monitor-period=2s",
        "--node-monitor-grace-period=20s",  # 50 s by default
    )


def _start(*command: str) -> None:
    with Path(f"{command[0]}.log").open("wb") as log:
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def _is_up(api: Api) -> bool:
    try:
        api.call("GET", "/api/v1/namespaces/default")
    except OSError:
        return False
    return True


def _serve_dns(api: Api) -> None:
    """Resolve each Service to its ready pods, as if it were headless: there is no kube-proxy."""
    slices = api.watch("/apis/discovery.k8s.io/v1/endpointslices")
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((api.address, 53))
        while True:
            packet, client = server.recvfrom(4096)
            response = dns.message.make_response(dns.message.from_wire(packet), recursion_available=True)
            (question,) = response.question
            addresses = _addresses(question.name.to_text(), slices)
            if not addresses:
                response.set_rcode(dns.rcode.NXDOMAIN)
            elif question.rdtype == dns.rdatatype.A:
                response.answer.append(dns.rrset.from_text(question.name, _DNS_TTL_S, "IN", "A", *addresses))
            server.sendto(response.to_wire(), client)


def _addresses(name: str, slices: Mapping[tuple[str, str], Object]) -> list[str]:
    return [
        endpoint["addresses"][0]
        for (namespace, _), it in list(slices.items())
        if name == f"{it['metadata']['labels']['kubernetes.io/service-name']}.{namespace}.svc.cluster.local."
        for endpoint in it.get("endpoints") or ()
        if endpoint["conditions"]["ready"]
    ]


if __name__ == "__main__":
    main()
