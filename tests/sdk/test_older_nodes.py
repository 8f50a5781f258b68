"""The Python client and the commands notice what a node of 0.4.0 ignores."""

import grpc
import pytest

from ringward_client import CallFailed, Client
from tests.released.test_programs import node_of
from tests.sdk.conftest import SCHEMA
from tests.support.commands import run
from tests.support.patience import PATIENCE_S
from tests.support.releases import RELEASE_0_4

__all__ = ("run",)

pytestmark = pytest.mark.slow

OWNER = "document:plan#owner@user:ann"


def test_an_older_node_answers_bulk_checks_and_widens_nothing(tmp_path, run):
    with (
        node_of(RELEASE_0_4, tmp_path, "--service-watch-enabled") as addresses,
        Client(addresses["GRPC"], timeout=PATIENCE_S) as client,
    ):
        client.write_schema(SCHEMA)
        start = client.write("team:a#member@user:ann")
        client.write(OWNER)
        assert client.filter("user:ann", "owner", ["document:other", "document:plan"]) == ["document:plan"]
        commits = client.watch(start)
        assert [*map(str, next(commits).written)] == [OWNER]
        commits.close()
        for call in (
            lambda: next(client.relationships("document", id_prefix="x")),
            lambda: next(client.watch(start, entity_types=["team"])),
            client.count,
            client.current_token,
        ):
            with pytest.raises(CallFailed) as failed:
                call()
            assert failed.value.code is grpc.StatusCode.UNIMPLEMENTED
        for words in (("read", "--relation", "blocked"), ("watch", "--since", start, "--type", "team"), ("token",)):
            result = run("data", *words, "--address", addresses["GRPC"])
            assert (result.exit_code, result.stdout, "upgrade it from 0.4.0" in result.stderr) == (2, "", True)
