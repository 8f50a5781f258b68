"""The shell that starts the tests does not configure what they test."""

import sys
from urllib.request import proxy_bypass_environment

import pytest

from tests.support.environment import isolate
from tests.support.toolchains import run

OF_DEVELOPER = [
    "PERMIFY_BIN",
    "RINGWARD_DATABASE_URI",
    "RINGWARD_ADDRESS",
    "RINGWARD_MISTYPED",
    "PGHOST",
    "PGSSLMODE",
    "OTEL_SDK_DISABLED",
    "CONSUL_HTTP_TOKEN",
    "DJANGO_SETTINGS_MODULE",
    "NOTIFY_SOCKET",
    "FORCE_COLOR",
    "COLUMNS",
    "grpc_proxy",
]
OF_TESTS = [
    "CI",
    "RINGWARD_NATIVE",
    "TEST_IMAGE",
    "HISTORIES",
    "OPENFGA",
    "XDG_CACHE_HOME",
    "GOPROXY",
    "https_proxy",
    "GRPC_VERBOSITY",
]


def test_settings_are_removed_and_what_steers_tests_and_downloads_is_kept():
    environment = dict.fromkeys([*OF_DEVELOPER, *OF_TESTS], "given")
    isolate(environment)
    assert {name for name, value in environment.items() if value == "given"} == set(OF_TESTS)


@pytest.mark.parametrize("name", ["no_proxy", "NO_PROXY"])
def test_only_downloads_use_a_proxy(name):
    environment = {"HTTP_PROXY": "http://proxy.test", name: "mirror.example"}
    isolate(environment)
    assert environment["no_proxy"] == environment["NO_PROXY"]
    exempt = {"no": environment["no_proxy"]}
    hosts = ("localhost:80", "127.0.0.1:80", "127.0.0.2:80", "[::1]:80", "mirror.example", "packages.example")
    assert [host for host in hosts if not proxy_bypass_environment(host, exempt)] == ["packages.example"]


def test_a_star_still_exempts_every_host():
    environment = {"HTTP_PROXY": "http://proxy.test", "no_proxy": "*"}
    isolate(environment)
    assert environment["no_proxy"] == "*"


@pytest.mark.slow
def test_the_tests_start_without_the_variables_of_the_shell():
    code = "import os, tests.conftest; print(*os.environ)"
    names = run(sys.executable, "-c", code, env=dict.fromkeys(OF_DEVELOPER, "1")).stdout.split()
    assert "PATH" in names
    assert set(names) & set(OF_DEVELOPER) == set()
