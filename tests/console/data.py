"""The keys of the node under test, and data that would do harm if it were taken for markup or formulas."""

from ringward.model.history import CHANGE_REASON
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.base.v1.base_pb2 import StringValue
from tests.support.client import Client, tuple_message

KEYS = {
    "admin": {"roles": ["admin"], "tenants": ["*"]},
    "support": {"roles": ["check", "read", "insight"], "tenants": ["t1", "odd", "empty"]},
    "reader": {"roles": ["check", "read"], "tenants": ["t1"]},
    "writer": {"roles": ["write-data"], "tenants": ["t1"]},
    "auditor": {"roles": ["insight"], "tenants": ["eu-*", "odd"]},
    "regional-auditor": {"roles": ["insight"], "tenants": ["eu-*"]},
    "regional-reader": {"roles": ["read"], "tenants": ["od*"]},
    "newcomer": {"roles": ["read"], "tenants": ["unused"]},
}
MARKUP = "<img src=x onerror=alert(1)>"
FORMULA = f'=HYPERLINK("x","{MARKUP}")'
ODD_ID = "=1+1,'{a}'%3C/|@é"
MEMBERS = 130

_SCHEMA = """
entity user {}
entity doc {
  relation viewer @user @user:*
  relation blocked @user
  attribute label string
  permission view = viewer not blocked
  permission read = labelled(label)
}
rule labelled(label string) { label != '' }
"""


async def delete_rows(client, tenant, entity, *, relation="", attribute=""):
    """Deletes the relationships of an entity with a relation, or one of its attributes."""
    kind, _, name = entity.partition(":")
    of = {"entity": {"type": kind, "ids": [name]}}
    request = pb.DataDeleteRequest(
        tenant_id=tenant,
        tuple_filter=of | {"relation": relation} if relation else {},
        attribute_filter=of | {"attributes": [attribute]} if attribute else {},
    )
    await client.call("Data.Delete", request)


def key_of(name):
    return f"secret-key-of-the-{name}"


async def write_awkward_tenant(channel):
    client = Client(channel)
    await client.write_schema(_SCHEMA, "odd")
    rows = [f"doc:big#viewer@user:u{number:03}" for number in range(MEMBERS)]
    rows += [f"doc:a#viewer@user:{ODD_ID}", "doc:open#viewer@user:*", "doc:open#blocked@user:troll"]
    request = pb.DataWriteRequest(tenant_id="odd", metadata={}, tuples=map(tuple_message, rows))
    label = request.attributes.add(entity={"type": "doc", "id": "a"}, attribute="label")
    label.value.Pack(StringValue(data=MARKUP))
    await channel.unary_unary("/base.v1.Data/Write")(request.SerializeToString(), metadata=((CHANGE_REASON, FORMULA),))
