import datetime

from ringward.proto.base.v1 import base_pb2 as _base_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from ringward.proto.ringward.v1 import changes_pb2 as _changes_pb2
from ringward.proto.ringward.v1 import insight_pb2 as _insight_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PreviewApplyRequest(_message.Message):
    __slots__ = ("tenant_id", "schema_version", "preconditions", "deletes", "relationships", "attributes", "not_after", "time_limit_ms", "examples")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    PRECONDITIONS_FIELD_NUMBER: _ClassVar[int]
    DELETES_FIELD_NUMBER: _ClassVar[int]
    RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_FIELD_NUMBER: _ClassVar[int]
    TIME_LIMIT_MS_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    schema_version: str
    preconditions: _containers.RepeatedCompositeFieldContainer[_changes_pb2.Precondition]
    deletes: _containers.RepeatedCompositeFieldContainer[_changes_pb2.DataFilter]
    relationships: _containers.RepeatedCompositeFieldContainer[_changes_pb2.RelationshipWrite]
    attributes: _containers.RepeatedCompositeFieldContainer[_base_pb2.Attribute]
    not_after: _timestamp_pb2.Timestamp
    time_limit_ms: int
    examples: int
    def __init__(self, tenant_id: _Optional[str] = ..., schema_version: _Optional[str] = ..., preconditions: _Optional[_Iterable[_Union[_changes_pb2.Precondition, _Mapping[str, object]]]] = ..., deletes: _Optional[_Iterable[_Union[_changes_pb2.DataFilter, _Mapping[str, object]]]] = ..., relationships: _Optional[_Iterable[_Union[_changes_pb2.RelationshipWrite, _Mapping[str, object]]]] = ..., attributes: _Optional[_Iterable[_Union[_base_pb2.Attribute, _Mapping[str, object]]]] = ..., not_after: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., time_limit_ms: _Optional[int] = ..., examples: _Optional[int] = ...) -> None: ...

class PreviewDeleteRequest(_message.Message):
    __slots__ = ("tenant_id", "filters", "time_limit_ms", "examples")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    TIME_LIMIT_MS_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    filters: _containers.RepeatedCompositeFieldContainer[_changes_pb2.DataFilter]
    time_limit_ms: int
    examples: int
    def __init__(self, tenant_id: _Optional[str] = ..., filters: _Optional[_Iterable[_Union[_changes_pb2.DataFilter, _Mapping[str, object]]]] = ..., time_limit_ms: _Optional[int] = ..., examples: _Optional[int] = ...) -> None: ...

class PreviewResponse(_message.Message):
    __slots__ = ("snap_token", "schema_version", "results")
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    snap_token: str
    schema_version: str
    results: _containers.RepeatedCompositeFieldContainer[_insight_pb2.PermissionImpact]
    def __init__(self, snap_token: _Optional[str] = ..., schema_version: _Optional[str] = ..., results: _Optional[_Iterable[_Union[_insight_pb2.PermissionImpact, _Mapping[str, object]]]] = ...) -> None: ...
