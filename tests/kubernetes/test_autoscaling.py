"""The autoscaler follows the CPU that metrics-server measures."""

from tests.kubernetes.cluster import MARKS, until
from tests.kubernetes.load import Load, channel_to

pytestmark = MARKS


def test_pods_come_and_go_with_the_load_and_get_their_share(release):
    release.deploy(
        "--wait",
        autoscaling={"enabled": True, "minReplicas": 1, "maxReplicas": 3, "scaleDownSeconds": 5},
        cluster__forward="all",  # by default, no check as cheap as these goes to a peer
        config__server__max_connection_age="5s",
        database__uriSecret__name="ringward",
        replicas=1,
        shutdown__drainSeconds=6,
        size="small",
    )
    load = Load(release)
    load.write_data()

    def checks():
        return [release.metric(pod, "ringward_checks_routed_total") for pod in pods]

    def shares_are_even():
        before, goal = checks(), load.right + 1000
        until(lambda: load.right > goal, "checks are answered")
        counts = [after - earlier for after, earlier in zip(checks(), before, strict=True)]
        return min(counts) > sum(counts) / 4

    def channels(count):
        return [channel_to(f"{load.host}:3478") for _ in range(count)]

    with load.over_grpc(channels(3), pause_s=0.2):
        assert len(release.pods()) == 1
        with load.running(), load.over_grpc(channels(40), pause_s=0.1):
            pods = release.wait_for_pods(3)
            until(shares_are_even, "the connections have moved")
            assert all(release.metric(pod, "ringward_peer_answered_total") for pod in pods)
        until(lambda: len(release.get("pods")) == 1, "the added pods are gone")
    assert (load.wrong, load.failed) == ([], [])
