"""Starts nodes, fills them, and runs commands against them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from click.testing import CliRunner, Result

from ringward.cli.main import main
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.client.connection import NodeAccess, NodeClient, connected
from ringward.tools.transfer.backup.catalog import list_tenant_ids, write_version
from tests.support.programs import RINGWARD, read_until, started

OLD = """entity user {}
entity doc {
  relation viewer @user
  relation banned @user
  attribute tags string[]
  permission view = viewer not banned
}"""
NEW = OLD.replace("  relation banned @user\n", "").replace(" not banned", "")
ROWS = ("doc:1#banned@user:ann", "doc:1#viewer@user:ann", "doc:1$tags|string[]:a,b", "doc:1.2E+11#viewer@user:*")


@contextmanager
def serving(home: Path, *options: str, code: str = RINGWARD) -> Iterator[NodeClient]:
    """A client of a new node, for the tenant ``acme``. The node serves from memory unless options are given."""
    listeners = ("--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1", "--log-level=error")
    with (
        started("serve", *listeners, *(options or ["--database-engine=memory"]), home=home, code=code) as process,
        connected(NodeAccess(read_until(process, "gRPC").split()[1], tenant="acme")) as node,
    ):
        yield node


def on_postgres(uri: str) -> tuple[str, str]:
    return "--database-engine=postgres", f"--database-uri={uri}"


def command(node: NodeClient, *words: str | Path, code: int = 0) -> Result:
    """Run a command for the client's tenant, or for all if it names a folder, and assert its exit code."""
    is_for_all = any(isinstance(word, Path) and word.is_dir() for word in words)
    at = ["--address", node.address, *([] if is_for_all else ["--tenant", node.tenant])]
    result = CliRunner().invoke(main, [*map(str, words), *at], catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result


def clear(node: NodeClient) -> NodeClient:
    for tenant in list_tenant_ids(node)[0]:
        delete(node, tenant)
    return node


def create(node: NodeClient, tenant: str, name: str = "") -> None:
    node.call("/base.v1.Tenancy/Create", pb.TenantCreateRequest(id=tenant, name=name), pb.TenantCreateResponse)


def delete(node: NodeClient, tenant: str) -> None:
    node.call("/base.v1.Tenancy/Delete", pb.TenantDeleteRequest(id=tenant), pb.TenantDeleteResponse)


def write_bundle(node: NodeClient, name: str, relation: str = "viewer") -> None:
    operation = base_pb2.Operation(relationships_write=[f"doc:{{{{.id}}}}#{relation}@user:ann"])
    bundle = base_pb2.DataBundle(name=name, arguments=["id"], operations=[operation])
    request = pb.BundleWriteRequest(tenant_id=node.tenant, bundles=[bundle])
    node.call("/base.v1.Bundle/Write", request, pb.BundleWriteResponse)


def fill(node: NodeClient) -> str:
    """Give the tenant ROWS, a bundle and two schema versions; return the id of the older, which alone admits all."""
    create(node, node.tenant, "ACME")
    old = write_version(node, OLD).version
    command(node, "data", "write", *ROWS)
    write_version(node, NEW)
    write_bundle(node, "share")
    return old


def rows_of(node: NodeClient) -> tuple[str, ...]:
    return tuple(sorted(command(node, "data", "read").stdout.splitlines()))
