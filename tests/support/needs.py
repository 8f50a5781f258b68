"""A pytest plugin for tests that need something that a machine may lack, such as serf or the native transport.

A test that raises ``NotOnThisMachine`` is skipped, and the last lines of the run count the skipped tests by reason.
In CI, which sets the variable ``CI``, such a test fails.
"""

import os
import shutil
import sys
from collections import Counter
from importlib.util import find_spec

import pytest

from ringward.tools.local.postgres_server import PostgresMissing

HAS_NATIVE = find_spec("ringward._native") is not None


class NotOnThisMachine(Exception):
    """The text says what is missing, and how to get it."""


def require_program(name, *, package=None):
    """Return the path of a program. package: Debian's, if it has another name."""
    path = shutil.which(name)
    if path is None:
        raise NotOnThisMachine(f"{name} is not installed (apt-get install {package or name})")
    return path


def require_native():
    if not HAS_NATIVE:
        raise NotOnThisMachine("the native transport is not built (make setup says why)")


def if_native(value):
    """A value of a parameter with which a test needs the native transport."""
    return pytest.param(value, marks=pytest.mark.native)


def native_transport():
    """Return a new ``NativeTransport``, whose module can't be imported without the extension."""
    require_native()
    from ringward.transport.native import NativeTransport  # noqa: PLC0415

    return NativeTransport()


def pytest_configure(config):
    config.addinivalue_line("markers", "native: needs the native transport")
    # As in the Makefile, so that plain pytest finds the programs that make has fetched.
    os.environ["PATH"] = os.pathsep.join([f"{sys.prefix}/programs/bin", os.environ["PATH"], "/usr/sbin"])


@pytest.fixture(autouse=True)
def _native_if_marked(request):
    if request.node.get_closest_marker("native"):
        require_native()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    if call.excinfo and call.excinfo.errisinstance((NotOnThisMachine, PostgresMissing)) and not os.environ.get("CI"):
        report.outcome = "skipped"
        report.longrepr = (str(item.path), item.location[1], str(call.excinfo.value))
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)  # so that these lines come after the list of failures
def pytest_terminal_summary(terminalreporter):
    yield
    reasons = Counter(report.longrepr[2].removeprefix("Skipped: ") for report in terminalreporter.getreports("skipped"))
    for reason, count in reasons.most_common():
        terminalreporter.write_line(f"Tests skipped: {count}. Reason: {reason}", yellow=True)
