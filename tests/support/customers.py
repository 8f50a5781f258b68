"""A schema of customers, the calls of the Cascade service, and what a cascade means."""

from ringward.model.attributes import Attribute
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.proto.ringward.v1 import cascade_pb2 as pb

SCHEMA = """
entity user {
  relation organization @organization
  attribute suspended boolean
}
entity organization {
  relation admin @user
  attribute is_frozen boolean
  permission frozen = is_frozen
}
entity team {
  relation organization @organization
  relation member @user @team#member
}
entity folder {
  relation organization @organization
  relation parent @folder
  relation viewer @user @team#member
  permission view = viewer or parent.view or organization.admin
  permission frozen = organization.frozen or parent.frozen
}
entity doc {
  relation folder @folder
  relation viewer @user @user:* @team#member
  relation blocked @user @team#member
  attribute public boolean
  permission view = (viewer or public or folder.view) not blocked
  permission download = view not folder.frozen not @user.suspended
}
"""
LINKS = ("team#organization", "folder#organization", "folder#parent", "doc#folder")


def cascade_request(*entities, links=LINKS, tenant="t1", **fields):
    return pb.CascadeRequest(
        tenant_id=tenant,
        entities=[EntityRef.parse(each)._asdict() for each in entities or ["organization:acme"]],
        belongs_to=[dict(zip(("type", "relation"), each.split("#"), strict=True)) for each in links],
        **fields,
    )


async def cascade_call(client, method, *entities, **fields):
    """All messages of Plan or Apply as one; by default for ``organization:acme``."""
    send = client._channel.unary_stream(
        f"/ringward.v1.Cascade/{method}", pb.CascadeRequest.SerializeToString, pb.CascadeResponse.FromString
    )
    whole = pb.CascadeResponse()
    async for message in send(cascade_request(*entities, **fields), metadata=client._metadata):
        whole.MergeFrom(message)
    return whole


async def cascade(client, *entities, **fields):
    plan = await cascade_call(client, "Plan", *entities, **fields)
    return await cascade_call(client, "Apply", *entities, plan_id=plan.summary.plan_id, **fields)


def naive_cascade(rows, roots, belongs_to):
    """The removed entities, their parts that stay, and the deleted rows. rows: tuples and attributes."""
    links = {
        (row.entity, row.subject_entity)
        for row in rows
        if isinstance(row, RelationTuple) and (row.entity_type, row.relation) in belongs_to
    }
    removed = set(roots)
    while parts := {part for part, owner in links if owner in removed} - removed:
        removed |= parts
    while shared := {part for part, owner in links if owner not in removed} & removed - set(roots):
        removed -= shared
    deleted = {
        row for row in rows if row[:2] in removed or (not isinstance(row, Attribute) and row.subject_entity in removed)
    }
    return removed, {part for part, owner in links if owner in removed} - removed, deleted
