"""The copy from Permify notices a failover of either database."""

from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from ringward.tools.transfer import importing
from tests.support.filled_nodes import command, rows_of
from tests.support.patience import PATIENCE_S
from tests.support.permify import DEFINITIONS, PermifyStore
from tests.support.programs import read_until, started
from tests.tools.transfer.failovers import WRITE, LaggingPair, PromotedStandby, after_calls

pytestmark = pytest.mark.extended

ROWS = tuple(f"document:{number}#owner@user:ann" for number in range(6))


@pytest.fixture
def site(tmp_path, tenant, permify):
    permify.write(tenant, *ROWS)
    with ExitStack() as stack:
        site = PromotedStandby(stack, tmp_path)
        site.node.tenant = tenant
        yield site


@pytest.mark.parametrize("last", [2, 3])
def test_lost_rows_are_reported(site, permify_uri, monkeypatch, last):
    monkeypatch.setattr(importing, "BATCH_SIZE", 2)
    with after_calls(WRITE, {1: site.lag, last: site.fail_over}):
        assert ROWS[2] in command(site.node, "import", permify_uri, "--calls=1", code=1).stdout
    command(site.node, "import", permify_uri, "--reconcile")
    assert rows_of(site.node) == ROWS


def test_a_lost_tenant_is_copied_again(site, permify_uri):
    site.lag()
    with after_calls(WRITE, {1: site.fail_over}):
        command(site.node, "import", permify_uri)
    assert rows_of(site.node) == ROWS


def test_following_ends_after_a_lost_revocation(site, permify, permify_uri, tenant):
    command(site.node, "import", permify_uri)
    site.lag()
    permify.delete(tenant, ROWS[0])
    words = ("import", permify_uri, "--follow", "--address", site.node.address, "--tenant", tenant)
    with started(*words, home=Path.home()) as process:
        read_until(process, "following", from_stderr=True)
        site.fail_over()
        assert f"only here: {ROWS[0]}" in process.communicate(timeout=PATIENCE_S)[0]
        assert process.returncode == 1


def test_following_compares_after_a_failover_of_permify(address, tmp_path):
    with ExitStack() as stack:
        database = LaggingPair(stack)
        uri = database.primary.uri()
        with closing(PermifyStore(uri)) as permify:
            permify.create_tables()
            permify.write_schema("failed-over", **DEFINITIONS)
            database.lag()
            permify.write("failed-over", ROWS[0])
        words = ("import", uri, "--follow", "--address", address, "--tenant", "failed-over")
        with started(*words, home=tmp_path) as process:
            read_until(process, "following", from_stderr=True)
            database.fail_over()
            read_until(process, f"only here: {ROWS[0]}")
