"""The OpenAPI document matches the .proto files and describes request and response JSON."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorSet

import ringward.proto
from ringward.api.rest.authzen.routes import PATHS as AUTHZEN_PATHS
from ringward.proto.openapi.document import document_of
from ringward.proto.openapi.examples import EXAMPLES
from ringward.proto.served import SERVICE_FILES

DOCUMENT: dict[str, Any] = json.loads(
    Path(ringward.proto.__file__).with_name("openapi.json").read_text(encoding="utf-8")
)
SCHEMAS = DOCUMENT["components"]["schemas"]
OPERATIONS = [operation for path in DOCUMENT["paths"].values() for operation in path.values()]
RPCS = [method for file in SERVICE_FILES for service in file.services_by_name.values() for method in service.methods]


def references(part: Any) -> Iterator[str]:
    if isinstance(part, dict):
        yield from (value for key, value in part.items() if key == "$ref")
        part = list(part.values())
    if isinstance(part, list):
        for inner in part:
            yield from references(inner)


def test_every_rpc_is_an_operation_and_so_are_authzen_and_health() -> None:
    assert {"/{tenant}" + path for path in AUTHZEN_PATHS} <= set(DOCUMENT["paths"])
    assert len(OPERATIONS) == len(RPCS) + len(AUTHZEN_PATHS) + len(("discovery", "health"))
    assert len({operation["operationId"] for operation in OPERATIONS}) == len(OPERATIONS)
    assert {operation["tags"][0] for operation in OPERATIONS} == {tag["name"] for tag in DOCUMENT["tags"]}


def test_every_operation_and_every_type_is_explained() -> None:
    for operation in OPERATIONS:
        assert operation["summary"], operation["operationId"]
        assert not operation["summary"].endswith(".")
    silent = [name for name, schema in SCHEMAS.items() if not schema.get("description")]
    assert [name for name in silent if not name.startswith("google.api.expr.")] == []


def test_every_request_has_an_example() -> None:
    with_body = [operation for operation in OPERATIONS if "requestBody" in operation]
    assert len(with_body) == 71
    assert [
        op["operationId"] for op in with_body if "example" not in op["requestBody"]["content"]["application/json"]
    ] == []
    names = {rpc.full_name for rpc in RPCS} | {field.full_name for rpc in RPCS for field in rpc.input_type.fields}
    assert set(EXAMPLES) <= names


def test_every_reference_resolves_and_every_schema_is_used() -> None:
    known = {
        f"#/components/{part}/{name}" for part in ("schemas", "responses") for name in DOCUMENT["components"][part]
    }
    used = set(references(DOCUMENT))
    assert used <= known
    bodies = {name for name in known if name.endswith("Request")}
    assert known - used - bodies == set()


def test_schemas_include_the_contract_rules() -> None:
    check = SCHEMAS["PermissionCheckRequest"]
    assert check["required"] == ["metadata", "entity", "permission", "subject"]
    assert check["properties"]["permission"]["pattern"] == "^[a-zA-Z_][a-zA-Z0-9_]{0,63}$"
    assert check["properties"]["permission"]["maxLength"] == 64
    assert SCHEMAS["PermissionCheckRequestMetadata"]["properties"]["depth"]["minimum"] == 3
    items = SCHEMAS["PermissionBulkCheckRequest"]["properties"]["items"]
    assert (items["minItems"], items["maxItems"]) == (1, 100)
    assert SCHEMAS["Subject"]["properties"]["relation"]["pattern"].startswith("^$|")
    assert SCHEMAS["Subject"]["required"] == ["type", "id"]
    assert SCHEMAS["TenantListRequest"]["properties"]["page_size"]["minimum"] == 0


def test_a_field_whose_pattern_accepts_the_empty_text_is_optional() -> None:
    required = {
        (name, field): schema["properties"][field].get("pattern")
        for name, schema in SCHEMAS.items()
        for field in schema.get("required", ())
    }
    assert any(required.values())
    assert [place for place, pattern in required.items() if pattern and re.search(pattern, "")] == []


def test_path_parameters_are_not_in_the_body() -> None:
    operation = DOCUMENT["paths"]["/v1/tenants/{tenant_id}/permissions/check"]["post"]
    (parameter,) = operation["parameters"]
    assert (parameter["name"], parameter["in"], parameter["required"]) == ("tenant_id", "path", True)
    assert "tenant_id" not in SCHEMAS["PermissionCheckRequest"]["properties"]
    assert "id" in SCHEMAS["TenantCreateRequest"]["properties"]
    assert "requestBody" not in DOCUMENT["paths"]["/v1/tenants/{id}"]["delete"]


def test_responses_have_every_field_and_optional_messages_are_nullable() -> None:
    assert SCHEMAS["PermissionCheckResponse"]["required"] == ["can", "metadata"]
    assert SCHEMAS["PermissionCheckResponse"]["properties"]["metadata"]["anyOf"][1] == {"type": "null"}
    assert SCHEMAS["Tuple"]["properties"]["entity"] == {"$ref": "#/components/schemas/Entity"}
    assert SCHEMAS["Expand"]["required"] == ["entity", "permission", "arguments"]  # the members of its oneof may lack


def test_the_value_of_an_attribute_is_one_of_the_eight_kinds() -> None:
    kinds = SCHEMAS["AttributeValue"]["oneOf"]
    assert len(kinds) == 8
    assert all(kind["properties"]["@type"]["const"].endswith(f"base.v1.{kind['title']}") for kind in kinds)
    strings = next(kind for kind in kinds if kind["title"] == "StringArrayValue")
    assert strings["properties"]["data"] == {"type": "array", "items": {"type": "string"}}


@pytest.mark.parametrize("operation", OPERATIONS, ids=lambda operation: operation["operationId"])
def test_every_operation_documents_its_errors(operation: dict[str, Any]) -> None:
    if operation["operationId"] == "health":
        assert set(operation["responses"]) == {"200", "503"}
    elif operation["operationId"] == "authzenConfiguration":
        assert set(operation["responses"]) == {"200", "400"}
    else:
        can_be_off = (
            {"501"}
            if operation["operationId"] in {"watch", "feedWatch", "insightDecisions", "playgroundValidate"}
            else set()
        )
        usual = {"200", "400", "401", "404", "429", "500", "503", "504"}
        conditional = {"changesApply", "changesAdd", "undoPlan", "undoApply", "cascadePlan", "cascadeApply", "leaseSet"}
        conditional |= {"restrictionsPlanApply", "previewPreviewApply"}
        conditional.add("clusterDrain")  # the node may be in no cluster
        has_preconditions = {"409"} if operation["operationId"] in conditional else set()
        assert set(operation["responses"]) == usual | can_be_off | {"403"} | has_preconditions


def test_peer_rpcs_are_excluded() -> None:
    assert "Peer" not in {tag["name"] for tag in DOCUMENT["tags"]}


def test_files_that_bind_nothing_to_http_have_no_document() -> None:
    assert document_of(FileDescriptorSet()) is None
