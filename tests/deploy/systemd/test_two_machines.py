"""The guide's two small machines under real systemd: their installation, an upgrade and a rollback."""

import json
import re

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.deploy.systemd.callers import Callers
from tests.deploy.systemd.installation import RESTART, empty_machines
from tests.deploy.systemd.machines import until
from tests.support.programs import ROOT

pytestmark = [pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.alone]


@pytest.fixture(scope="module")
def installed():
    with empty_machines() as installation:
        installation.follow_the_guide_for_two()
        yield installation


@pytest.fixture
def site(installed):
    installed.wait_until_complete()
    return installed


@pytest.fixture(scope="module")
def callers(installed):
    installed.wait_until_complete()
    return Callers.with_data(installed.machines[0])


def running_releases(site):
    """The folders from which the nodes have loaded their libraries."""
    script = "cat /proc/$(systemctl show --value --property MainPID ringward@1)/maps"
    return {found for each in site.machines for found in re.findall(r"/opt/ringward[^/]*", each.run(script))}


def restart(site):
    for machine in site.machines:
        machine.run(RESTART.replace("1 2 3 4", "1"))
        site.wait_until_complete()


def test_the_libraries_are_those_of_the_lock_file(site):
    lines = re.findall(r"(?m)^(\w.*?) \\$", (ROOT / "requirements.txt").read_text())
    locked = [each for each in map(Requirement, lines) if not each.marker or each.marker.evaluate()]
    listed = json.loads(site.machines[0].run("/opt/ringward/bin/python -m pip list --format json"))
    found = {f"{canonicalize_name(each['name'])}=={each['version']}" for each in listed}
    libraries = {each for each in found if not each.startswith(("pip==", "ringward=="))}
    assert libraries == {f"{each.name}{each.specifier}" for each in locked}


def test_two_nodes_are_healthy_and_one_answers_alone(site, callers):
    status = "/opt/ringward/bin/ringward cluster status --address authz.example.com:3478 --tls-ca /etc/ringward/ca.crt"
    first = site.machines[0]
    until(
        lambda: "Verdict: healthy" in first.attempt(f"{status} --token $(cat ~/ringward/admin.key)").stdout, "healthy"
    )
    with callers.running():
        first.run("systemctl stop ringward@1")
    first.run("systemctl start ringward@1")
    assert (callers.wrong, callers.failed) == ([], [])


def test_an_upgrade_keeps_the_previous_release_and_a_rollback_returns_to_it(site, callers):
    (previous,) = running_releases(site)
    site.install_next_release()
    with callers.running():
        assert running_releases(site) == {previous}
        restart(site)
        (upgraded,) = running_releases(site)
        assert upgraded != previous
        site.roll_back(previous)
        restart(site)
        assert running_releases(site) == {previous}
    assert (callers.wrong, callers.failed) == ([], [])
