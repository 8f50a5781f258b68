import datetime

from ringward.proto.base.v1 import base_pb2 as _base_pb2
from ringward.proto.base.v1 import service_pb2 as _service_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ListGrantsRequest(_message.Message):
    __slots__ = ("tenant_id", "metadata", "entity", "permission", "subject", "context", "page_size", "continuous_token")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    metadata: _service_pb2.PermissionCheckRequestMetadata
    entity: _base_pb2.Entity
    permission: str
    subject: _base_pb2.Subject
    context: _base_pb2.Context
    page_size: int
    continuous_token: str
    def __init__(self, tenant_id: _Optional[str] = ..., metadata: _Optional[_Union[_service_pb2.PermissionCheckRequestMetadata, _Mapping[str, object]]] = ..., entity: _Optional[_Union[_base_pb2.Entity, _Mapping[str, object]]] = ..., permission: _Optional[str] = ..., subject: _Optional[_Union[_base_pb2.Subject, _Mapping[str, object]]] = ..., context: _Optional[_Union[_base_pb2.Context, _Mapping[str, object]]] = ..., page_size: _Optional[int] = ..., continuous_token: _Optional[str] = ...) -> None: ...

class ListGrantsResponse(_message.Message):
    __slots__ = ("grants", "continuous_token", "can", "snap_token", "schema_version", "bans", "until", "until_unknown")
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CAN_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    BANS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    UNTIL_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    grants: _containers.RepeatedCompositeFieldContainer[Grant]
    continuous_token: str
    can: _base_pb2.CheckResult
    snap_token: str
    schema_version: str
    bans: _containers.RepeatedCompositeFieldContainer[Grant]
    until: _timestamp_pb2.Timestamp
    until_unknown: bool
    def __init__(self, grants: _Optional[_Iterable[_Union[Grant, _Mapping[str, object]]]] = ..., continuous_token: _Optional[str] = ..., can: _Optional[_Union[_base_pb2.CheckResult, str]] = ..., snap_token: _Optional[str] = ..., schema_version: _Optional[str] = ..., bans: _Optional[_Iterable[_Union[Grant, _Mapping[str, object]]]] = ..., until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., until_unknown: _Optional[bool] = ...) -> None: ...

class Grant(_message.Message):
    __slots__ = ("entity", "relation", "subject", "condition", "effect", "direct", "chain", "starts_at", "ends_at", "partial", "bannable", "required", "end_unknown", "remains_until", "remains_unknown")
    class Effect(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        EFFECT_UNSPECIFIED: _ClassVar[Grant.Effect]
        EFFECT_GRANT: _ClassVar[Grant.Effect]
        EFFECT_BAN: _ClassVar[Grant.Effect]
        EFFECT_EXCEPTION: _ClassVar[Grant.Effect]
    EFFECT_UNSPECIFIED: Grant.Effect
    EFFECT_GRANT: Grant.Effect
    EFFECT_BAN: Grant.Effect
    EFFECT_EXCEPTION: Grant.Effect
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    RELATION_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    EFFECT_FIELD_NUMBER: _ClassVar[int]
    DIRECT_FIELD_NUMBER: _ClassVar[int]
    CHAIN_FIELD_NUMBER: _ClassVar[int]
    STARTS_AT_FIELD_NUMBER: _ClassVar[int]
    ENDS_AT_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    BANNABLE_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    END_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    REMAINS_UNTIL_FIELD_NUMBER: _ClassVar[int]
    REMAINS_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    entity: _base_pb2.Entity
    relation: str
    subject: _base_pb2.Subject
    condition: str
    effect: Grant.Effect
    direct: bool
    chain: _containers.RepeatedScalarFieldContainer[str]
    starts_at: _timestamp_pb2.Timestamp
    ends_at: _timestamp_pb2.Timestamp
    partial: bool
    bannable: bool
    required: bool
    end_unknown: bool
    remains_until: _timestamp_pb2.Timestamp
    remains_unknown: bool
    def __init__(self, entity: _Optional[_Union[_base_pb2.Entity, _Mapping[str, object]]] = ..., relation: _Optional[str] = ..., subject: _Optional[_Union[_base_pb2.Subject, _Mapping[str, object]]] = ..., condition: _Optional[str] = ..., effect: _Optional[_Union[Grant.Effect, str]] = ..., direct: _Optional[bool] = ..., chain: _Optional[_Iterable[str]] = ..., starts_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., ends_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., partial: _Optional[bool] = ..., bannable: _Optional[bool] = ..., required: _Optional[bool] = ..., end_unknown: _Optional[bool] = ..., remains_until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., remains_unknown: _Optional[bool] = ...) -> None: ...
