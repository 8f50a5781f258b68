"""Copies a tenant from one node to another, and follows its changes."""

from contextlib import contextmanager

from ringward.tools.client.pages import readable_snap_token
from tests.support.filled_nodes import command
from tests.support.programs import read_until, started


def exported(source, target, folder):
    """Copy the tenant, and return the token to follow from."""
    since = readable_snap_token(source)
    command(source, "export", folder / "acme.jsonl")
    command(target, "import", folder / "acme.jsonl")
    return since


def catch_up(source, target, since, *options, code=0):
    return command(source, "data", "watch", "--to", target.address, "--since", since, "--once", *options, code=code)


def assert_equal(source, target):
    assert "equal" in command(target, "compare", "--source", source.address).stdout


@contextmanager
def following(source, target, home):
    at = ("--address", source.address, "--tenant", source.tenant)
    with started("data", "watch", *at, "--to", target.address, "--schemas", home=home) as process:
        read_until(process, "copying", from_stderr=True)
        yield process
