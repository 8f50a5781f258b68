"""The guide's twelve nodes under real systemd, behind HAProxy with TLS, through restarts and losses."""

import json
import time
from collections import Counter

import pytest

from tests.deploy.systemd.callers import TENANTS, Callers
from tests.deploy.systemd.installation import CHECK, RESTART, empty_machines
from tests.deploy.systemd.machines import until
from tests.support.page_steps import matches, steps_of

pytestmark = [pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.alone]


@pytest.fixture(scope="module")
def installed():
    with empty_machines() as installation:
        installation.follow_the_guide()
        yield installation


@pytest.fixture
def site(installed):
    installed.wait_until_complete()
    return installed


@pytest.fixture(scope="module")
def callers(installed):
    installed.wait_until_complete()
    return Callers.with_data(installed.machines[0])


def property_of(machine, node, name):
    return machine.run(f"systemctl show --value --property {name} ringward@{node}").strip()


def log_of(machine, node):
    lines = machine.run(f"journalctl --unit ringward@{node} --output cat").splitlines()
    return [json.loads(line) for line in lines if line.startswith("{")]


def test_the_guide_ends_with_a_healthy_cluster_and_an_allowed_check(site):
    export, status, *commands = steps_of(f"```console\n{CHECK}```\n".replace("10.0.0.1:", "$first:"))

    def does_as_shown(command):
        return matches(command.shown, site.machines[0].run(f"first=10.0.0.1; {export.script}\n{command.script}"))

    # The verdict covers the last minute, in which another test may have caused a fault.
    until(lambda: does_as_shown(status), "the verdict is healthy")
    assert [each.script for each in commands if not does_as_shown(each)] == []


def test_each_machine_is_a_zone_and_nodes_forward_to_each_other(site, callers):
    zones = {zone["zone"]: len(zone["members"]) for zone in site.cluster("zones")}
    assert zones == {machine.address: 4 for machine in site.machines}
    for tenant in TENANTS:
        owners = (site.cluster(f"owner {tenant} document:1 view user:{user}")["owners"][0] for user in range(30))
        first = next(owners)
        assert any(owner["zone"] != first["zone"] for owner in owners), f"{tenant} is on one machine"
    with callers.running():
        pass
    assert sum(node["requests"]["answered_for_peers"] for node in site.cluster("status")) > 0
    assert (callers.wrong, callers.failed) == ([], [])


def test_a_node_has_its_share_and_neither_privileges_nor_the_files_of_root(site):
    machine = site.machines[0]
    pid = property_of(machine, 2, "MainPID")
    status = dict(line.split(":\t", 1) for line in machine.run(f"cat /proc/{pid}/status").splitlines() if ":\t" in line)
    user = status["Uid"].split()[0]
    assert (user != "0", int(status["CapBnd"], 16), status["Seccomp"], status["NoNewPrivs"]) == (True, 0, "2", "1")
    as_user = f"setpriv --reuid {user} --regid {user} --clear-groups"
    assert "Permission denied" in machine.attempt(f"{as_user} cat /etc/ringward/secrets/tls.key").stderr
    assert "Read-only" in machine.attempt(f"nsenter --mount --target {pid} touch /etc/ringward/new").stderr
    divided = next(line for line in log_of(machine, 2) if line["event"] == "divided the memory")
    assert divided["source"].endswith("divided by 4 instances")


def test_the_balancer_handles_calls_as_its_own_user(site):
    master = site.balancer.run("systemctl show --value --property MainPID haproxy").strip()
    workers = site.balancer.run(f"cat /proc/{master}/task/{master}/children").split()
    assert {site.balancer.run(f"stat --format %U:%G /proc/{pid}").strip() for pid in workers} == {"haproxy:haproxy"}


@pytest.mark.usefixtures("callers")
def test_a_revoked_key_is_refused_without_a_restart(site):
    machine = site.machines[0]
    keys = "--file /etc/ringward/keys.yaml"
    key = machine.run(f"/opt/ringward/bin/ringward key create shop --role check --tenant '*' {keys}").strip()
    node = "--address 10.0.0.1:3502 --tls-ca /etc/ringward/ca.crt --tls-name ringward.internal"
    check = f"/opt/ringward/bin/ringward check user:u1 view document:1 --tenant {TENANTS[0]} --token {key} {node}"
    until(lambda: machine.attempt(check).returncode == 0, "the new key works")
    machine.run(f"/opt/ringward/bin/ringward key revoke shop {keys}")
    until(lambda: machine.attempt(check).returncode == 2, "the revoked key is refused")


def test_restarting_every_node_fails_no_call(site, callers):
    before = {(each.name, node): property_of(each, node, "MainPID") for each in site.machines for node in range(1, 5)}
    with callers.running():
        for machine in site.machines:
            machine.run(RESTART)
    assert (callers.wrong, callers.failed) == ([], [])
    for machine in site.machines:
        for node in range(1, 5):
            assert property_of(machine, node, "MainPID") not in ("0", before[machine.name, node])


def test_reloading_the_balancer_fails_no_call(site, callers):
    """A client that connects during a reload must resend its first call; see ../test_haproxy_reload.py."""

    def stopped_workers():
        return site.balancer.run("journalctl --unit haproxy --output cat").count("Proxy grpc stopped")

    for _ in range(3):
        before = stopped_workers()
        with callers.running(resends=True):
            site.balancer.run("systemctl reload haproxy")  # which only sends a signal
            until(lambda before=before: stopped_workers() > before, "the old worker stops")
        assert (callers.wrong, callers.failed) == ([], [])


def test_a_node_with_another_gossip_key_says_that_the_cluster_is_split(site):
    machine = site.machines[2]
    key = "/etc/ringward/secrets/gossip-key"
    machine.run(f"mv {key} ~/gossip-key; openssl rand -base64 32 >{key}; systemctl restart ringward@2")
    try:
        until(
            lambda: "so the cluster is split" in str(site.cluster("status", "10.0.0.3:3502")),
            "the verdict names the split",
        )
    finally:
        machine.run(f"mv ~/gossip-key {key}; systemctl restart ringward@2")
    site.wait_until_complete()
    assert "so the cluster is split" not in str(site.cluster("status", "10.0.0.3:3502"))


def test_a_killed_node_comes_back_and_only_its_calls_in_progress_fail(site, callers):
    machine = site.machines[1]
    pid = property_of(machine, 1, "MainPID")
    with callers.running():
        # A killed process keeps its connections until the kernel has freed its memory.
        machine.run(f"kill -KILL {pid}; while [ -e /proc/{pid} ]; do sleep 0.01; done")
        killed_s = time.monotonic()
        until(lambda: property_of(machine, 1, "NRestarts") == "1", "systemd starts it again")
        site.wait_until_complete()
    assert (callers.wrong, [each for each in callers.failed if each.began_s > killed_s]) == ([], [])


def test_a_lost_machine_fails_only_the_calls_that_were_sent_to_it_and_rejoins_after_its_boot(site, callers):
    lost = site.machines[2]
    with callers.running():
        lost.plug(is_connected=False)
        lost.power_off()
        until(lambda: not any("/m3-" in server for server in site.balanced()), "HAProxy has noticed")
        noticed_s = time.monotonic()
        until(lambda: len(site.cluster("zones")) == 2, "the other nodes have noticed")
        lost.plug(is_connected=True)
        lost.boot()
        site.wait_until_complete()
    assert (callers.wrong, [each for each in callers.failed if each.began_s > noticed_s]) == ([], [])
    # A caller whose call fails early may send one more to the machine before HAProxy notices.
    assert max(Counter(each.caller for each in callers.failed).values(), default=0) <= 2, callers.failed
