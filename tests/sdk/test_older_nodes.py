"""The Python client and the commands notice what a node of 0.4.0 ignores."""

import grpc
import pytest

from ringward_client import CallFailed, Client
from tests.support.commands import run
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until, started
from tests.support.releases import program_of

__all__ = ("run",)

pytestmark = pytest.mark.extended

OWNER = "document:plan#owner@user:ann"


def test_an_older_node_answers_bulk_checks_and_widens_nothing(tmp_path, ringward_schema, run):
    options = ("--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1", "--service-watch-enabled")
    with (
        started("serve", "--database-engine=memory", *options, home=tmp_path, code=program_of("0.4.0")) as node,
        Client(address := read_until(node, "gRPC").split()[1], timeout=PATIENCE_S) as client,
    ):
        client.write_schema(ringward_schema)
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
            result = run("data", *words, "--address", address)
            assert (result.exit_code, result.stdout, "upgrade it from 0.4.0" in result.stderr) == (2, "", True)
