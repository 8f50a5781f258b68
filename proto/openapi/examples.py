"""Holds an example request for each operation.

They succeed if they are sent in this order to a node without data; those of Past, Undo and Cascade need a time and ids
of that node. They model a small drive: people in groups, documents in folders. Fields of the path are left out; the
tenant is ``t1``.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

_SCHEMA = """\
entity user {}

entity group {
  relation member @user
}

entity folder {
  relation viewer @user @group#member
  permission view = viewer
}

entity document {
  relation folder @folder
  relation owner @user
  relation blocked @user
  attribute public boolean

  permission edit = owner
  permission view = (owner or public or folder.view) not blocked
}
"""


def _entity(text: str) -> dict[str, str]:
    kind, _, name = text.partition(":")
    return {"type": kind, "id": name}


def _subject(text: str) -> dict[str, str]:
    entity, _, relation = text.partition("#")
    return {**_entity(entity), "relation": relation} if relation else _entity(entity)


def _tuple(text: str) -> dict[str, Any]:
    """Parse a tuple of the form ``type:id#relation@type:id#relation``."""
    entity, _, rest = text.partition("#")
    relation, _, subject = rest.partition("@")
    return {"entity": _entity(entity), "relation": relation, "subject": _subject(subject)}


_METADATA = {"depth": 20}
_ANA = _subject("user:ana")
_PLAN = _entity("document:plan")
_UNBLOCKING = {
    "deletes": [{"tuple_filter": {"entity": {"type": "document", "ids": ["plan"]}, "relation": "blocked"}}],
    "relationships": [{"tuple": _tuple("document:plan#owner@user:max")}],
}
_CASCADE = {"entities": [_entity("folder:archive")], "belongs_to": [{"type": "document", "relation": "folder"}]}

EXAMPLES: Mapping[str, Any] = {
    "base.v1.Tenancy.Create": {"id": "acme", "name": "ACME Corporation"},
    "base.v1.Tenancy.List": {"page_size": 50},
    "base.v1.Schema.Write": {"schema": _SCHEMA},
    "base.v1.Schema.PartialWrite": {
        "metadata": {},
        "partials": {"document": {"write": ["permission share = owner"], "update": ["permission edit = owner"]}},
    },
    "base.v1.Schema.Read": {"metadata": {}},
    "base.v1.Schema.List": {"page_size": 20},
    "base.v1.Data.Write": {
        "metadata": {},
        "tuples": [
            _tuple("group:sales#member@user:ana"),
            _tuple("folder:plans#viewer@group:sales#member"),
            _tuple("document:plan#folder@folder:plans"),
            _tuple("document:plan#owner@user:eva"),
        ],
        "attributes": [
            {
                "entity": _entity("document:handbook"),
                "attribute": "public",
                "value": {"@type": "type.googleapis.com/base.v1.BooleanValue", "data": True},
            }
        ],
    },
    "base.v1.Data.WriteRelationships": {"metadata": {}, "tuples": [_tuple("document:plan#blocked@user:troll")]},
    "base.v1.Data.ReadRelationships": {
        "metadata": {},
        "filter": {"entity": {"type": "document", "ids": ["plan"]}},
        "page_size": 50,
    },
    "base.v1.Data.ReadAttributes": {"metadata": {}, "filter": {"entity": {"type": "document"}}, "page_size": 50},
    "base.v1.Permission.Check": {"metadata": _METADATA, "entity": _PLAN, "permission": "view", "subject": _ANA},
    "base.v1.Permission.BulkCheck": {
        "metadata": _METADATA,
        "items": [
            {"entity": _PLAN, "permission": "view", "subject": _ANA},
            {"entity": _PLAN, "permission": "edit", "subject": _ANA},
        ],
    },
    "base.v1.Permission.Expand": {"metadata": {}, "entity": _PLAN, "permission": "view"},
    "base.v1.Permission.LookupEntity": {
        "metadata": _METADATA,
        "entity_type": "document",
        "permission": "view",
        "subject": _ANA,
        "page_size": 50,
    },
    "base.v1.Permission.LookupEntityStream": {
        "metadata": _METADATA,
        "entity_type": "document",
        "permission": "view",
        "subject": _ANA,
    },
    "base.v1.Permission.LookupSubject": {
        "metadata": _METADATA,
        "entity": _PLAN,
        "permission": "view",
        "subject_reference": {"type": "user"},
        "page_size": 50,
    },
    "base.v1.Permission.SubjectPermission": {"metadata": _METADATA, "entity": _PLAN, "subject": _ANA},
    "ringward.v1.Changes.Apply": {
        "preconditions": [{"must_exist": {"tuple": _tuple("document:plan#folder@folder:plans")}}],
        "deletes": [{"tuple_filter": {"entity": {"type": "document", "ids": ["plan"]}, "relation": "owner"}}],
        "relationships": [{"tuple": _tuple("document:plan#owner@user:max")}],
    },
    "ringward.v1.Changes.ApplyParts": {"relationships": [{"tuple": _tuple("document:plan#owner@user:max")}]},
    "ringward.v1.Changes.Add": {
        "relationships": [{"tuple": _tuple("document:draft#owner@user:max"), "ends_at": "2099-01-01T00:00:00Z"}],
    },
    "ringward.v1.Changes.ImportRelationships": {"relationships": ["document:draft#owner@user:ana"]},
    "ringward.v1.Changes.Delete": {"filters": [{"tuple_filter": {"entity": {"type": "document", "ids": ["draft"]}}}]},
    "ringward.v1.Checks.Decide": {
        "metadata": _METADATA,
        "items": [
            {"entity": _PLAN, "permission": "view", "subject": _ANA},
            {"entity": _PLAN, "permission": "edit", "subject": _ANA},
        ],
    },
    "ringward.v1.Lookup.Subjects": {
        "metadata": _METADATA,
        "entity": _entity("document:handbook"),
        "permission": "view",
        "subject_reference": {"type": "user"},
        "page_size": 50,
    },
    "ringward.v1.Lookup.Filter": {
        "metadata": _METADATA,
        "entity_type": "document",
        "permission": "view",
        "subject": _entity("user:max"),
        "columns": ["folder"],
    },
    "ringward.v1.Grants.List": {"metadata": _METADATA, "entity": _PLAN, "permission": "view", "page_size": 50},
    "ringward.v1.Relationships.Read": {"filter": {"entity": {"type": "document", "ids": ["plan"]}}, "page_size": 50},
    "ringward.v1.Relationships.Count": {"filter": {"entity": {"type": "document"}}, "relations": ["owner", "folder"]},
    "ringward.v1.Bundles.List": {"page_size": 50},
    "ringward.v1.Insight.Explain": {
        "metadata": _METADATA,
        "entity": _PLAN,
        "permission": "view",
        "subject": _subject("user:troll"),
        "paths": "PATHS_ALL",
    },
    "ringward.v1.Insight.Decisions": {"can": "CHECK_RESULT_DENIED", "limit": 20},
    "ringward.v1.Insight.Replay": {
        "schema": _SCHEMA.replace(" not blocked", ""),
        "decisions": [
            {
                "entity": "document:plan",
                "permission": "view",
                "subject": "user:troll",
                "can": "CHECK_RESULT_DENIED",
            }
        ],
        "explain": True,
    },
    "ringward.v1.Insight.CompareSchema": {"schema": _SCHEMA.replace(" not blocked", "")},
    "ringward.v1.Insight.History": {"entity": "document:plan", "page_size": 50},
    "base.v1.Watch.Watch": {},
    "ringward.v1.Feed.Watch": {},
    "base.v1.Bundle.Write": {
        "bundles": [
            {
                "name": "document_created",
                "arguments": ["document", "owner"],
                "operations": [{"relationships_write": ["document:{{.document}}#owner@user:{{.owner}}"]}],
            }
        ]
    },
    "base.v1.Bundle.Read": {"name": "document_created"},
    "base.v1.Data.RunBundle": {"name": "document_created", "arguments": {"document": "memo", "owner": "ana"}},
    "base.v1.Bundle.Delete": {"name": "document_created"},
    "base.v1.Data.DeleteRelationships": {
        "filter": {"entity": {"type": "document", "ids": ["plan"]}, "relation": "blocked"}
    },
    "base.v1.Data.Delete": {
        "tuple_filter": {"entity": {"type": "document", "ids": ["memo"]}},
        "attribute_filter": {"entity": {"type": "document", "ids": ["memo"]}},
    },
    "ringward.v1.Inspect.DescribeCluster": {},
    "ringward.v1.Inspect.FindOwner": {
        "entity": {"type": "document", "id": "budget"},
        "permission": "view",
        "subject": {"type": "user", "id": "ben"},
    },
    "ringward.v1.Inspect.ValidateSchema": {"schema": _SCHEMA},
    "ringward.v1.Playground.Validate": {
        "file": 'schema: "entity user { relation friend @user }"\n'
        "scenarios: [{checks: [{entity: 'user:ann', subject: 'user:ben', assertions: {friend: false}}]}]\n",
    },
    "ringward.v1.Inspect.ListIds": {"type": "user", "prefix": "a", "page_size": 10},
    "ringward.v1.Cluster.Drain": {"address": "10.0.0.2:5000"},
    "ringward.v1.Lease.Show": {},
    "ringward.v1.Lease.Set": {"lease_ms": 0},
    "ringward.v1.Lease.Wait": {},
    "ringward.v1.Erasure.Erase": {"subject": {"type": "user", "id": "zoe"}, "dry_run": True},
    "ringward.v1.Past.Ask": {"time": "2026-12-01T09:00:00Z", "count_relationships": {}},
    "ringward.v1.Undo.Plan": {"request_id": "cleanup-17"},
    "ringward.v1.Undo.Apply": {"request_id": "cleanup-17", "plan_id": "5f0c2e9a41d7b386"},
    "ringward.v1.Cascade.Plan": _CASCADE,
    "ringward.v1.Cascade.Apply": {**_CASCADE, "plan_id": "8c1d7b0e52f9a634"},
    "ringward.v1.Restrictions.PlanDelete": {
        "filters": [{"tuple_filter": {"entity": {"type": "document"}, "relation": "blocked"}}]
    },
    "ringward.v1.Restrictions.PlanApply": _UNBLOCKING,
    "ringward.v1.Preview.PreviewApply": _UNBLOCKING,
    "ringward.v1.Preview.PreviewDelete": {
        "filters": [{"tuple_filter": {"entity": {"type": "document"}, "relation": "blocked"}}]
    },
    "ringward.v1.Backup.ListTenants": {"page_size": 50},
    "ringward.v1.Backup.ReadTenant": {},
    "ringward.v1.Backup.WriteTenant": {"name": "Drive", "created_at": "2024-01-15T09:30:00Z"},
    "ringward.v1.Backup.ListSchemas": {"page_size": 20},
    "ringward.v1.Backup.WriteSchemas": {
        "versions": [{"version": "cmiflm0ja0ms73a3sdfg", "schema": _SCHEMA, "created_at": "2024-01-15T09:30:00Z"}]
    },
    "base.v1.TenantDeleteRequest.id": "acme",
}
"""The bodies by the full name of the RPC, and the path parameters other than ``t1`` by the full name of the field."""
