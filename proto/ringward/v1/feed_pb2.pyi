import datetime

from ringward.proto.base.v1 import base_pb2 as _base_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class FeedRequest(_message.Message):
    __slots__ = ("tenant_id", "snap_token", "send_start", "entity_types", "relations", "with_schemas")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SEND_START_FIELD_NUMBER: _ClassVar[int]
    ENTITY_TYPES_FIELD_NUMBER: _ClassVar[int]
    RELATIONS_FIELD_NUMBER: _ClassVar[int]
    WITH_SCHEMAS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    snap_token: str
    send_start: bool
    entity_types: _containers.RepeatedScalarFieldContainer[str]
    relations: _containers.RepeatedScalarFieldContainer[str]
    with_schemas: bool
    def __init__(self, tenant_id: _Optional[str] = ..., snap_token: _Optional[str] = ..., send_start: _Optional[bool] = ..., entity_types: _Optional[_Iterable[str]] = ..., relations: _Optional[_Iterable[str]] = ..., with_schemas: _Optional[bool] = ...) -> None: ...

class FeedResponse(_message.Message):
    __slots__ = ("changes", "start", "schema_version")
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    changes: FeedCommit
    start: FeedStart
    schema_version: str
    def __init__(self, changes: _Optional[_Union[FeedCommit, _Mapping[str, object]]] = ..., start: _Optional[_Union[FeedStart, _Mapping[str, object]]] = ..., schema_version: _Optional[str] = ...) -> None: ...

class FeedStart(_message.Message):
    __slots__ = ("warnings",)
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class FeedCommit(_message.Message):
    __slots__ = ("snap_token", "data_changes", "incomplete")
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    DATA_CHANGES_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    snap_token: str
    data_changes: _containers.RepeatedCompositeFieldContainer[FeedChange]
    incomplete: bool
    def __init__(self, snap_token: _Optional[str] = ..., data_changes: _Optional[_Iterable[_Union[FeedChange, _Mapping[str, object]]]] = ..., incomplete: _Optional[bool] = ...) -> None: ...

class FeedChange(_message.Message):
    __slots__ = ("operation", "tuple", "attribute", "starts_at", "ends_at")
    class Operation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        OPERATION_UNSPECIFIED: _ClassVar[FeedChange.Operation]
        OPERATION_CREATE: _ClassVar[FeedChange.Operation]
        OPERATION_DELETE: _ClassVar[FeedChange.Operation]
        OPERATION_SCHEDULE: _ClassVar[FeedChange.Operation]
    OPERATION_UNSPECIFIED: FeedChange.Operation
    OPERATION_CREATE: FeedChange.Operation
    OPERATION_DELETE: FeedChange.Operation
    OPERATION_SCHEDULE: FeedChange.Operation
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    TUPLE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    STARTS_AT_FIELD_NUMBER: _ClassVar[int]
    ENDS_AT_FIELD_NUMBER: _ClassVar[int]
    operation: FeedChange.Operation
    tuple: _base_pb2.Tuple
    attribute: _base_pb2.Attribute
    starts_at: _timestamp_pb2.Timestamp
    ends_at: _timestamp_pb2.Timestamp
    def __init__(self, operation: _Optional[_Union[FeedChange.Operation, str]] = ..., tuple: _Optional[_Union[_base_pb2.Tuple, _Mapping[str, object]]] = ..., attribute: _Optional[_Union[_base_pb2.Attribute, _Mapping[str, object]]] = ..., starts_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., ends_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ...) -> None: ...
