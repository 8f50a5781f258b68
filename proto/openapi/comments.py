"""Extracts the leading comments of the definitions in .proto files."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from google.protobuf.descriptor_pb2 import DescriptorProto, EnumDescriptorProto, FileDescriptorProto

_SourcePath = tuple[int, ...]

# Field numbers in descriptor.proto.
_FILE_MESSAGES = 4
_FILE_ENUMS = 5
_FILE_SERVICES = 6
_MEMBERS = 2  # a message's fields, an enum's values, or a service's methods
_NESTED_MESSAGES = 3
_NESTED_ENUMS = 4


def comments_of(files: Iterable[FileDescriptorProto]) -> Mapping[str, str]:
    """Return the comment of each message, field, enum, service and method that has one, by its full name.

    Lines are joined, so that a paragraph is one line; empty lines stay between paragraphs. The files need their source
    info.
    """
    found: dict[str, str] = {}
    for file in files:
        names = dict(_named(file))
        for location in file.source_code_info.location:
            name = names.get(tuple(location.path))
            if name is not None and location.leading_comments:
                found[name] = _joined(location.leading_comments)
    return found


def _joined(comment: str) -> str:
    paragraphs = comment.strip().replace("\n \n", "\n\n").split("\n\n")
    return "\n\n".join(" ".join(line.strip() for line in paragraph.split("\n")) for paragraph in paragraphs)


def _named(file: FileDescriptorProto) -> Iterator[tuple[_SourcePath, str]]:
    """Yield the source path and the full name of each definition in a file.

    A path alternates field numbers of descriptor.proto with indexes; see its ``SourceCodeInfo.Location``.
    """
    for index, message in enumerate(file.message_type):
        yield from _in_message((_FILE_MESSAGES, index), f"{file.package}.{message.name}", message)
    for index, enum in enumerate(file.enum_type):
        yield from _in_enum((_FILE_ENUMS, index), f"{file.package}.{enum.name}", enum)
    for index, service in enumerate(file.service):
        name = f"{file.package}.{service.name}"
        yield (_FILE_SERVICES, index), name
        for at, method in enumerate(service.method):
            yield (_FILE_SERVICES, index, _MEMBERS, at), f"{name}.{method.name}"


def _in_message(place: _SourcePath, name: str, message: DescriptorProto) -> Iterator[tuple[_SourcePath, str]]:
    yield place, name
    yield from (((*place, _MEMBERS, at), f"{name}.{field.name}") for at, field in enumerate(message.field))
    for at, nested in enumerate(message.nested_type):
        yield from _in_message((*place, _NESTED_MESSAGES, at), f"{name}.{nested.name}", nested)
    for at, enum in enumerate(message.enum_type):
        yield from _in_enum((*place, _NESTED_ENUMS, at), f"{name}.{enum.name}", enum)


def _in_enum(place: _SourcePath, name: str, enum: EnumDescriptorProto) -> Iterator[tuple[_SourcePath, str]]:
    yield place, name
    yield from (((*place, _MEMBERS, at), f"{name}.{value.name}") for at, value in enumerate(enum.value))
