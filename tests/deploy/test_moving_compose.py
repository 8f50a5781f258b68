"""Runs the commands of the Compose file in the guide on moving from Permify, as the image's entrypoint would."""

import json
import re
import shlex
import signal

import pytest
import yaml

from ringward.cli.admin_commands.health import health
from tests.support.processes import free_port
from tests.support.programs import ROOT, finished, read_until, started

PAGE = (ROOT / "docs/guides/moving-from-permify.md").read_text("utf-8")
SECTION = PAGE.partition("\n## Compose files\n")[2].partition("\n## ")[0]
DOCKERFILE = (ROOT / "deploy/Dockerfile").read_text("utf-8")
_, SERVICES = (yaml.safe_load(text)["services"] for text in re.findall(r"```yaml\n(.*?)```", SECTION, re.DOTALL))


def test_the_image_has_the_program_where_the_guide_expects_it():
    (entrypoint,) = re.findall(r"^ENTRYPOINT (.*)$", DOCKERFILE, re.MULTILINE)
    assert json.loads(entrypoint)[-1] == "ringward"
    assert not any("entrypoint" in service for service in SERVICES.values())
    assert "PATH=/opt/ringward/bin:" in DOCKERFILE
    assert re.search(r'^HEALTHCHECK .* CMD \["ringward", "health"', DOCKERFILE, re.MULTILINE)


def test_health_has_each_flag_of_the_table():
    flags = {flag for row in re.findall(r"^\|.*", SECTION, re.MULTILINE) for flag in re.findall(r"--[a-z][\w-]*", row)}
    assert flags
    assert flags <= {flag for option in health.params for flag in option.opts}


@pytest.fixture
def empty_database(databases):
    databases.server.execute("CREATE DATABASE compose_of_the_guide")
    yield databases.server.uri("compose_of_the_guide")
    databases.remove("compose_of_the_guide")


@pytest.mark.slow
def test_the_services_migrate_serve_and_report_their_health(empty_database, tmp_path):
    port = free_port()
    migrate, serve = (
        shlex.split(re.sub(r"postgres://\S+", empty_database, SERVICES[name]["command"]))
        for name in ("migrate", "authz")
    )
    kind, program, *probe = (word.replace("3478", str(port)) for word in SERVICES["authz"]["healthcheck"]["test"])
    assert (kind, program) == ("CMD", "ringward")
    listeners = ("--server-host=127.0.0.1", f"--grpc-port={port}", "--http-enabled=false")

    assert finished(*migrate, home=tmp_path).returncode == 0
    assert finished(*probe, home=tmp_path).returncode == 2
    with started(*serve, *listeners, "--database-auto-migrate=false", "--server-drain-delay=1h", home=tmp_path) as node:
        read_until(node, "node started", from_stderr=True)
        assert finished(*probe, home=tmp_path).returncode == 0
        node.send_signal(signal.SIGTERM)
        read_until(node, "stopping", from_stderr=True)
        while (code := finished(*probe, home=tmp_path).returncode) == 0:
            pass  # the node prints that line just before it reports not ready
        assert code == 1
