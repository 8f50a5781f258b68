"""The network policy of values/three-az.yaml, enforced by kube-router."""

from tests.kubernetes.cluster import MARKS, until
from tests.kubernetes.load import Load
from tests.kubernetes.machines import CONTROL_PLANE

pytestmark = MARKS

OPEN_PORTS = """
import socket, sys
socket.setdefaulttimeout(2)
print(*(port for port in sys.argv[2:] if socket.socket().connect_ex((sys.argv[1], int(port))) == 0), end="")
"""
NEIGHBOURS = {"stranger": {}, "monitoring": {}, "shop": {"ringward/client": "true"}}


def test_only_the_named_pods_reach_each_port(release):
    cluster = release.cluster
    for name, labels in NEIGHBOURS.items():
        cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    values = {"database__uriSecret__name": "ringward", "replicas": 2, "size": "small", "migrations__by": "job"}
    release.deploy(**values, cluster__forward="all", networkPolicy=release.three_az_network())
    for name in NEIGHBOURS:
        cluster.kubectl("run", "pod", "--namespace", name, "--image=example/application:1")
    first, second = pods = release.wait_for_pods(2)
    assert release.passes_helm_test()
    assert release.get("jobs")[0]["status"]["succeeded"] == 1

    until(lambda: all(release.metric(it, "ringward_ring_members") == 2 for it in pods), "a ring forms")
    load = Load(release)
    load.write_data()
    with load.running():
        until(lambda: all(release.metric(it, "ringward_peer_answered_total") for it in pods), "peers answer")
    assert (load.wrong, load.failed) == ([], [])

    probe = ("python", "-c", OPEN_PORTS, first["status"]["podIP"], "3476", "3478", "5000", "9464")
    reached = {name: cluster.kubectl("exec", "pod", "--namespace", name, "--", *probe) for name in NEIGHBOURS}
    cluster.kubectl("delete", "namespace", *NEIGHBOURS, "--wait=false")
    assert reached == {"stranger": "", "monitoring": "9464", "shop": "3476 3478"}
    assert release.execute(second, *probe) == "5000"
    database = str(cluster.postgres.port)
    assert release.execute(first, "python", "-c", OPEN_PORTS, CONTROL_PLANE, "6443", database) == database
