"""Export then import is the identity, for random histories of calls and between both stores."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.model.attributes import INT32_MAX, INT32_MIN, Attribute, AttributeKind, AttributeValue
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.backup_pb2 import BackupListSchemasRequest, BackupListSchemasResponse
from ringward.proto.ringward.v1.bundles_pb2 import BundleListRequest, BundleListResponse
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataPattern, Stored
from ringward.tools.client.pages import read_items
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.backup.state import client_for
from ringward.tools.transfer.refusals import if_schema_exists
from ringward.tools.transfer.writing import copying, write_items
from tests.support.filled_nodes import clear, command, create, write_bundle

REGISTRABLE = ("t1", "acme", "Acme", "a@b.c:d+e")
TENANTS = (*REGISTRABLE, "*", "..", "x" * 128)
IDS = st.sampled_from(["1", "*", "1.2E+11", "1001.0", "NaN", "=1", "...", "a@b:c|d,e", "x" * 1024]) | st.text(
    "aZ09_-@.:+/|=,", min_size=1, max_size=6
)
NAMES = st.text(st.characters(codec="utf-8", exclude_characters="\0"), max_size=12)
SCALARS: dict[AttributeKind, st.SearchStrategy[Any]] = {
    AttributeKind.BOOLEAN: st.booleans(),
    AttributeKind.STRING: st.sampled_from(["", " a ", "\\N", "a,b", "[1]", "\0\r\n\u2028\ufeff"]) | st.text(),
    AttributeKind.INTEGER: st.integers(INT32_MIN, INT32_MAX),
    AttributeKind.DOUBLE: st.sampled_from([float("nan"), float("-inf"), -0.0, 1.2e11]) | st.floats(),
}


def values(kind: AttributeKind) -> st.SearchStrategy[AttributeValue]:
    plain = st.lists(SCALARS[kind.element], max_size=3).map(tuple) if kind.is_array else SCALARS[kind]
    return st.builds(AttributeValue, st.just(kind), plain)


@st.composite
def versions(draw: st.DrawFn) -> tuple[str, list[Stored]]:
    """A schema and rows that it admits. Schemas differ in types, relations, subjects and kinds of attributes."""
    entity, relation = draw(st.sampled_from(["doc", "file"])), draw(st.sampled_from(["viewer", "banned"]))
    userset = draw(st.sampled_from(["", "member"]))
    kinds = dict(zip("abcdefgh", draw(st.permutations(list(AttributeKind))), strict=True))
    attributes = "".join(f"  attribute {name} {kind.keyword}\n" for name, kind in kinds.items())
    schema = (
        "entity user {}\nentity team { relation member @user }\n"
        f"entity {entity} {{\n  relation {relation} @team{userset and '#member'}\n{attributes}}}\n"
        "rule small(size integer) { size  <  10 }"
    )
    pairs = draw(st.lists(st.tuples(IDS, IDS), max_size=4))
    return schema, [
        *(RelationTuple(entity, first, relation, "team", second, userset) for first, second in pairs),
        *(Attribute(entity, draw(IDS), name, draw(values(kind))) for name, kind in kinds.items()),
    ]


HISTORIES = st.fixed_dictionaries({
    "name": st.none() | NAMES,
    "versions": st.lists(versions(), max_size=3),
    "bundles": st.lists(NAMES.filter(bool), max_size=2),
})  # fmt: skip


def observe(node: NodeClient) -> list[object]:
    """Everything that the API shows, read without the code that exports or compares."""
    seen: list[object] = [node.call("/base.v1.Tenancy/List", pb.TenantListRequest(), pb.TenantListResponse)]
    for name in TENANTS:
        texts = BackupListSchemasRequest(tenant_id=name)
        seen += [
            sorted(map(repr, read_items(client_for(node, name), DataPattern()))),
            node.call("/ringward.v1.Bundles/List", BundleListRequest(tenant_id=name), BundleListResponse),
            node.call("/ringward.v1.Backup/ListSchemas", texts, BackupListSchemasResponse),
        ]
        with if_schema_exists():
            seen.append(node.call("/base.v1.Schema/List", pb.SchemaListRequest(tenant_id=name), pb.SchemaListResponse))
    return seen


@pytest.mark.slow
@pytest.mark.parametrize("stores", [("embedded", "postgres"), ("postgres", "embedded")], ids="-to-".join)
@settings(max_examples=20)
@given(tenants=st.dictionaries(st.sampled_from(TENANTS), HISTORIES, min_size=1, max_size=3))
def test_export_then_import_is_the_identity(
    nodes: dict[str, NodeClient], stores: tuple[str, str], tenants: dict[str, dict[str, Any]]
) -> None:
    source, target = (clear(nodes[store]) for store in stores)
    create(source, "empty")
    create(target, "t1", "example tenant")  # as in a new database
    for tenant, history in tenants.items():
        client = copying(client_for(source, tenant))  # the source has what 0.9.0 accepted
        if history["name"] is not None and tenant in REGISTRABLE:
            create(client, tenant, history["name"])
        for schema, rows in history["versions"]:
            write_version(client, schema)
            write_items(client, tenant, [Relationship(row) if isinstance(row, RelationTuple) else row for row in rows])
        for name in history["bundles"]:
            write_bundle(client, name)

    with TemporaryDirectory() as folder:
        command(source, "export", Path(folder), "--all-tenants")
        command(target, "import", Path(folder))
        assert observe(target) == observe(source)
        command(target, "compare", Path(folder))
