"""Generates the protobuf messages of the Go client.

It needs Go, and runs the protoc-gen-go that go.mod names.

    python -m ringward.proto.generate_go             writes sdk/go/internal/wire/wire.pb.go
    python -m ringward.proto.generate_go --check     only compares; exits 1 if it differs

Go has one protobuf registry for each program. So the messages move into one file and package of their own, where they
cannot conflict with another copy of ``base.v1``. Their encoding does not depend on these names.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from google.protobuf import any_pb2, struct_pb2, timestamp_pb2
from google.protobuf.compiler.plugin_pb2 import CodeGeneratorRequest, CodeGeneratorResponse
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto

from ringward.proto.base.v1 import base_pb2, service_pb2
from ringward.proto.ringward.v1 import (
    backup_pb2,
    cascade_pb2,
    changes_pb2,
    checks_pb2,
    feed_pb2,
    grants_pb2,
    insight_pb2,
    lookup_pb2,
    preview_pb2,
    relationships_pb2,
)

MODULE = Path(__file__).resolve().parents[1] / "sdk" / "go"
TARGET = MODULE / "internal" / "wire" / "wire.pb.go"

_PACKAGE = "ringward.goclient"  # deploy/release replaces "goclient" in the generated file
_METHODS: list[tuple[Any, str, tuple[str, ...]]] = [
    (service_pb2, "Permission", ("Check", "LookupEntity", "Expand", "SubjectPermission")),
    (service_pb2, "Schema", ("Write",)),
    (service_pb2, "Data", ("Write", "ReadAttributes")),
    (service_pb2, "Tenancy", ("Create", "Delete", "List")),
    (backup_pb2, "Backup", ("ListSchemas",)),
    (cascade_pb2, "Cascade", ("Plan", "Apply")),
    (changes_pb2, "Changes", ("Apply", "Add")),
    (checks_pb2, "Checks", ("Decide",)),
    (feed_pb2, "Feed", ("Watch",)),
    (grants_pb2, "Grants", ("List",)),
    (insight_pb2, "Insight", ("Explain",)),
    (lookup_pb2, "Lookup", ("Subjects", "Filter")),
    (preview_pb2, "Preview", ("PreviewApply",)),
    (relationships_pb2, "Relationships", ("Read", "Count")),
]
# Fields that the client does not use are left out, with the types that only they refer to.
_UNUSED_FIELDS = {"arguments", "scope"}
_ONLY_FIELDS = {
    "ExplainRequest": {"tenant_id", "metadata", "entity", "permission", "subject", "context"},
    "ExplainResponse": {"can", "sentence", "text", "evidence"},
    "Evidence": {"tuple", "attribute", "until"},
}


def main(arguments: list[str] | None = None) -> None:
    """Run the command line at the top of this file.

    Raises SystemExit for a stale file.
    """
    parser = argparse.ArgumentParser(description="Generate the protobuf messages of the Go client.")
    parser.add_argument("--check", action="store_true", help="only compare; exit 1 if the file is not up to date")
    if not parser.parse_args(arguments).check:
        TARGET.write_bytes(_source())
    elif TARGET.read_bytes() != _source():
        sys.exit(f"not up to date, run python -m ringward.proto.generate_go: {TARGET.name}")


def _source() -> bytes:
    modules = (any_pb2, struct_pb2, timestamp_pb2)
    imports = [FileDescriptorProto.FromString(each.DESCRIPTOR.serialized_pb) for each in modules]
    file = FileDescriptorProto(name="ringward/goclient/wire.proto", package=_PACKAGE, syntax="proto3")
    file.dependency.extend(each.name for each in imports)
    for kind in _needed_types():
        if hasattr(kind, "fields"):
            file.message_type.append(_reduced(kind))
        else:
            kind.CopyToProto(file.enum_type.add())
    # As the option go_package, the import path would be in the embedded descriptor, and wrong in a published module.
    path = f"M{file.name}=ringward/internal/wire"
    request = CodeGeneratorRequest(file_to_generate=[file.name], parameter=path, proto_file=[*imports, file])
    command = ["go", "run", "google.golang.org/protobuf/cmd/protoc-gen-go"]
    encoded = request.SerializeToString()
    plugin = subprocess.run(command, cwd=MODULE, input=encoded, stdout=subprocess.PIPE, check=True)  # noqa: S603
    response = CodeGeneratorResponse.FromString(plugin.stdout)
    if response.error:
        sys.exit(f"protoc-gen-go failed: {response.error}")
    return str(response.file[0].content).encode()


def _needed_types() -> list[Any]:
    """Return the top-level messages and enums that the methods refer to, in order of name."""
    needed: dict[str, Any] = {}
    waiting = list(_roots())
    while waiting:
        kind = waiting.pop()
        if kind.full_name not in needed and kind.file.package != "google.protobuf":
            needed[kind.full_name] = kind
            fields = (field for field in getattr(kind, "fields", ()) if _is_used(kind.name, field.name))
            waiting += filter(None, (field.message_type or field.enum_type for field in fields))
    return [needed[name] for name in sorted(needed) if not needed[name].containing_type]


def _roots() -> Iterator[Any]:
    for module, service, names in _METHODS:
        for name in names:
            method = module.DESCRIPTOR.services_by_name[service].methods_by_name[name]
            yield from (method.input_type, method.output_type)
    # Attribute values travel in an Any, so no field refers to their types.
    yield from (kind for name, kind in base_pb2.DESCRIPTOR.message_types_by_name.items() if name.endswith("Value"))


def _is_used(message: str, field: str) -> bool:
    return field in _ONLY_FIELDS[message] if message in _ONLY_FIELDS else field not in _UNUSED_FIELDS


def _reduced(kind: Any) -> DescriptorProto:
    """Return a message in the new package, without options and unused fields."""
    whole = DescriptorProto()
    kind.CopyToProto(whole)
    fields = [field for field in whole.field if _is_used(kind.name, field.name)]
    for field in fields:
        field.ClearField("options")
        if ".v1." in field.type_name:
            field.type_name = f".{_PACKAGE}.{field.type_name.partition('.v1.')[2]}"
    for oneof in whole.oneof_decl:
        oneof.ClearField("options")
    reduced = DescriptorProto(name=kind.name, field=fields, oneof_decl=whole.oneof_decl, enum_type=whole.enum_type)
    maps = (field.message_type for field in kind.fields if _is_used(kind.name, field.name))
    for entry in (each for each in maps if each and each.GetOptions().map_entry):
        reduced.nested_type.append(_reduced(entry))
        reduced.nested_type[-1].options.map_entry = True
    return reduced


if __name__ == "__main__":
    main()
