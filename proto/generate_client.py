"""Generates the descriptors that the Python client loads into its private pool.

    python -m ringward.proto.generate_client             writes sdk/python/ringward_client/contract.binpb
    python -m ringward.proto.generate_client --check     only compares; exits 1 if it differs

The file holds the messages of the methods that the client calls, and those they refer to. Options are left out, and
with them the imports of validation rules and HTTP bindings.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto, FileDescriptorSet
from google.rpc import error_details_pb2, status_pb2

from ringward.proto.base.v1 import base_pb2, service_pb2
from ringward.proto.ringward.v1 import (
    backup_pb2,
    cascade_pb2,
    changes_pb2,
    checks_pb2,
    erasure_pb2,
    feed_pb2,
    grants_pb2,
    insight_pb2,
    inspect_pb2,
    lease_pb2,
    lookup_pb2,
    preview_pb2,
    relationships_pb2,
)

TARGET = Path(__file__).resolve().parents[1] / "sdk" / "python" / "ringward_client" / "contract.binpb"

_METHODS: list[tuple[Any, str, str]] = [
    (service_pb2, "Permission", "Check"),
    (service_pb2, "Permission", "LookupEntity"),
    (service_pb2, "Permission", "SubjectPermission"),
    (service_pb2, "Permission", "Expand"),
    (service_pb2, "Permission", "LookupSubject"),
    (service_pb2, "Schema", "Write"),
    (service_pb2, "Schema", "Read"),
    (service_pb2, "Data", "Write"),
    (service_pb2, "Data", "ReadAttributes"),
    (service_pb2, "Tenancy", "Create"),
    (service_pb2, "Tenancy", "Delete"),
    (service_pb2, "Tenancy", "List"),
    (backup_pb2, "Backup", "ListSchemas"),
    (relationships_pb2, "Relationships", "Read"),
    (relationships_pb2, "Relationships", "Count"),
    (checks_pb2, "Checks", "Decide"),
    (feed_pb2, "Feed", "Watch"),
    (changes_pb2, "Changes", "Apply"),
    (changes_pb2, "Changes", "ApplyParts"),
    (changes_pb2, "Changes", "Add"),
    (changes_pb2, "Changes", "Delete"),
    (preview_pb2, "Preview", "PreviewApply"),
    (cascade_pb2, "Cascade", "Plan"),
    (cascade_pb2, "Cascade", "Apply"),
    (erasure_pb2, "Erasure", "Erase"),
    (grants_pb2, "Grants", "List"),
    (insight_pb2, "Insight", "Explain"),
    (inspect_pb2, "Inspect", "ValidateSchema"),
    (lease_pb2, "Lease", "Wait"),
    (lookup_pb2, "Lookup", "Subjects"),
    (lookup_pb2, "Lookup", "Filter"),
]


def main(arguments: list[str] | None = None) -> None:
    """Run the command line at the top of this file.

    Raises SystemExit for a stale file.
    """
    parser = argparse.ArgumentParser(description="Generate the descriptors of the Python client.")
    parser.add_argument("--check", action="store_true", help="only compare; exit 1 if the file is not up to date")
    fresh = descriptors().SerializeToString(deterministic=True)
    if not parser.parse_args(arguments).check:
        TARGET.write_bytes(fresh)
    elif TARGET.read_bytes() != fresh:
        sys.exit(f"not up to date, run python -m ringward.proto.generate_client: {TARGET.name}")


def descriptors() -> FileDescriptorSet:
    """Return the reduced files, each after its dependencies."""
    needed: dict[str, Any] = {}
    waiting = list(_roots())
    while waiting:
        kind = waiting.pop()
        if kind.full_name not in needed:
            needed[kind.full_name] = kind
            referred = (field.message_type or field.enum_type for field in getattr(kind, "fields", ()))
            # Only top-level types are copied below, so a nested type needs the message that contains it.
            waiting += filter(None, [*referred, kind.containing_type])
    used = {kind.file.name: kind.file for kind in needed.values()}
    files: dict[str, FileDescriptorProto] = {}

    def add(file: Any) -> None:
        dependencies = [each for each in file.dependencies if each.name in used]
        # Add the dependencies first: a pool can load a file only after its imports.
        for each in dependencies:
            add(each)
        whole = FileDescriptorProto.FromString(file.serialized_pb)
        files[file.name] = FileDescriptorProto(
            name=file.name,
            package=file.package,
            syntax=whole.syntax,
            dependency=[each.name for each in dependencies],
            message_type=[_plain(each) for each in whole.message_type if f"{file.package}.{each.name}" in needed],
            enum_type=[each for each in whole.enum_type if f"{file.package}.{each.name}" in needed],
        )

    for name in sorted(used):
        add(used[name])
    return FileDescriptorSet(file=files.values())


def _roots() -> Iterator[Any]:
    for module, service, name in _METHODS:
        method = module.DESCRIPTOR.services_by_name[service].methods_by_name[name]
        yield from (method.input_type, method.output_type)
    # Attribute values and error details travel in an Any, so no field refers to their types.
    yield from (kind for name, kind in base_pb2.DESCRIPTOR.message_types_by_name.items() if name.endswith("Value"))
    yield from (
        kind.DESCRIPTOR for kind in (status_pb2.Status, error_details_pb2.ErrorInfo, error_details_pb2.RetryInfo)
    )


def _plain(message: DescriptorProto) -> DescriptorProto:
    """Remove the options of a message and its parts, except the mark of a map entry."""
    if not message.options.map_entry:
        message.ClearField("options")
    for field in message.field:
        field.ClearField("options")
    for oneof in message.oneof_decl:
        oneof.ClearField("options")
    for nested in message.nested_type:
        _plain(nested)
    return message


if __name__ == "__main__":
    main()
