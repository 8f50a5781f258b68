import datetime

from ringward.proto.base.v1 import base_pb2 as _base_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ReadRelationshipsRequest(_message.Message):
    __slots__ = ("tenant_id", "snap_token", "filter", "page_size", "continuous_token", "entity_id_prefix", "relations")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ENTITY_ID_PREFIX_FIELD_NUMBER: _ClassVar[int]
    RELATIONS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    snap_token: str
    filter: _base_pb2.TupleFilter
    page_size: int
    continuous_token: str
    entity_id_prefix: str
    relations: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, tenant_id: _Optional[str] = ..., snap_token: _Optional[str] = ..., filter: _Optional[_Union[_base_pb2.TupleFilter, _Mapping[str, object]]] = ..., page_size: _Optional[int] = ..., continuous_token: _Optional[str] = ..., entity_id_prefix: _Optional[str] = ..., relations: _Optional[_Iterable[str]] = ...) -> None: ...

class ReadRelationshipsResponse(_message.Message):
    __slots__ = ("relationships", "continuous_token", "snap_token", "is_narrowed")
    RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    IS_NARROWED_FIELD_NUMBER: _ClassVar[int]
    relationships: _containers.RepeatedCompositeFieldContainer[Relationship]
    continuous_token: str
    snap_token: str
    is_narrowed: bool
    def __init__(self, relationships: _Optional[_Iterable[_Union[Relationship, _Mapping[str, object]]]] = ..., continuous_token: _Optional[str] = ..., snap_token: _Optional[str] = ..., is_narrowed: _Optional[bool] = ...) -> None: ...

class CountRelationshipsRequest(_message.Message):
    __slots__ = ("tenant_id", "snap_token", "filter", "entity_id_prefix", "relations")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    ENTITY_ID_PREFIX_FIELD_NUMBER: _ClassVar[int]
    RELATIONS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    snap_token: str
    filter: _base_pb2.TupleFilter
    entity_id_prefix: str
    relations: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, tenant_id: _Optional[str] = ..., snap_token: _Optional[str] = ..., filter: _Optional[_Union[_base_pb2.TupleFilter, _Mapping[str, object]]] = ..., entity_id_prefix: _Optional[str] = ..., relations: _Optional[_Iterable[str]] = ...) -> None: ...

class CountRelationshipsResponse(_message.Message):
    __slots__ = ("count", "snap_token")
    COUNT_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    count: int
    snap_token: str
    def __init__(self, count: _Optional[int] = ..., snap_token: _Optional[str] = ...) -> None: ...

class Relationship(_message.Message):
    __slots__ = ("tuple", "starts_at", "ends_at", "pending")
    TUPLE_FIELD_NUMBER: _ClassVar[int]
    STARTS_AT_FIELD_NUMBER: _ClassVar[int]
    ENDS_AT_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    tuple: _base_pb2.Tuple
    starts_at: _timestamp_pb2.Timestamp
    ends_at: _timestamp_pb2.Timestamp
    pending: bool
    def __init__(self, tuple: _Optional[_Union[_base_pb2.Tuple, _Mapping[str, object]]] = ..., starts_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., ends_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., pending: _Optional[bool] = ...) -> None: ...
