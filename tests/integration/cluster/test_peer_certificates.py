"""Nodes form a ring with the manual's certificates, and log why they don't with others."""

import subprocess
from contextlib import contextmanager

import pytest

from tests.support.eventually import wait_until
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.programs import ROOT

pytestmark = pytest.mark.extended

PAGE = (ROOT / "docs/guides/security.md").read_text("utf-8")
RECIPE = PAGE.partition("## The peer port")[2].partition("```sh\n")[2].partition("```")[0]


@contextmanager
def two_nodes(database_uri, folder, *, name="ringward", own="node"):
    subprocess.run(["sh", "-ec", RECIPE], cwd=folder, check=True, capture_output=True)
    options = (
        f"--database-uri={database_uri}",
        f"--server-name-override={name}",
        "--distributed-tls-enabled",
        f"--distributed-tls-cert={own}.pem",
        f"--distributed-tls-key={own}.key",
        "--distributed-tls-client-ca=nodes-ca.pem",
    )
    with fleet_of([ClusterNode(each, folder, *options) for each in "ab"]) as fleet:
        for node in fleet.nodes:
            node.start()
        yield fleet


async def test_the_certificates_of_the_manual_form_a_ring(database_uri, tmp_path):
    with two_nodes(database_uri, tmp_path) as fleet:
        for node in fleet.nodes:
            await node.serves(members=2)
        assert not fleet.troubles()


@pytest.mark.native
@pytest.mark.parametrize(
    ("mistake", "cause"),
    [({"own": "nodes-ca", "name": "nodes-ca"}, "CaUsedAsEndEntity"), ({"name": "other"}, "not valid for name")],
)
async def test_the_log_says_why_a_certificate_is_refused(database_uri, tmp_path, mistake, cause):
    with two_nodes(database_uri, tmp_path, **mistake) as fleet:
        node = fleet["a"]
        await node.serves()
        await wait_until(lambda: any(cause in event["reason"] for event in node.events("a probe of a node failed")))
        assert node.members == 1
