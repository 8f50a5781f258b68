"""Keeps the variables of a developer's shell from configuring the nodes, commands and clients under test.

What steers the tests themselves stays, such as ``CI`` and ``TEST_IMAGE``. So does what their downloads need.
"""

from collections.abc import MutableMapping

_PREFIXES = ("RINGWARD_", "PERMIFY_", "PG", "OTEL_", "CONSUL_", "DJANGO_", "GOOGLE_")
_NAMES = (
    *("NOTIFY_SOCKET", "grpc_proxy", "no_grpc_proxy", "GRPC_TRACE"),
    *("NO_COLOR", "FORCE_COLOR", "TTY_COMPATIBLE", "TTY_INTERACTIVE", "COLUMNS", "LINES"),  # how commands print
)
_OF_BUILDS = ("RINGWARD_NATIVE",)
# Not every client understands a range, so the addresses that tests listen on are listed too.
_LOOPBACK = ("localhost", "::1", "[::1]", "127.0.0.0/8", *(f"127.0.0.{number}" for number in range(1, 14)))


def isolate(environment: MutableMapping[str, str]) -> None:
    """Remove the settings of Ringward and its libraries, and keep calls to this machine away from a proxy."""
    for name in list(environment):
        if (name.startswith(_PREFIXES) or name in _NAMES) and name not in _OF_BUILDS:
            del environment[name]
    if any(name.lower().endswith("_proxy") for name in environment):
        given = environment.get("no_proxy") or environment.get("NO_PROXY", "")
        hosts = dict.fromkeys(filter(None, (*given.split(","), *_LOOPBACK)))
        environment["no_proxy"] = environment["NO_PROXY"] = given if given == "*" else ",".join(hosts)
    environment["NO_GCE_CHECK"] = "true"  # or Google's libraries would look for a metadata server
    environment.setdefault("GRPC_VERBOSITY", "NONE")  # its threads also log between tests, when nothing is captured
