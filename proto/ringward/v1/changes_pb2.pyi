import datetime

from ringward.proto.base.v1 import base_pb2 as _base_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ApplyRequest(_message.Message):
    __slots__ = ("tenant_id", "schema_version", "preconditions", "deletes", "relationships", "attributes", "not_after")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    PRECONDITIONS_FIELD_NUMBER: _ClassVar[int]
    DELETES_FIELD_NUMBER: _ClassVar[int]
    RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    schema_version: str
    preconditions: _containers.RepeatedCompositeFieldContainer[Precondition]
    deletes: _containers.RepeatedCompositeFieldContainer[DataFilter]
    relationships: _containers.RepeatedCompositeFieldContainer[RelationshipWrite]
    attributes: _containers.RepeatedCompositeFieldContainer[_base_pb2.Attribute]
    not_after: _timestamp_pb2.Timestamp
    def __init__(self, tenant_id: _Optional[str] = ..., schema_version: _Optional[str] = ..., preconditions: _Optional[_Iterable[_Union[Precondition, _Mapping[str, object]]]] = ..., deletes: _Optional[_Iterable[_Union[DataFilter, _Mapping[str, object]]]] = ..., relationships: _Optional[_Iterable[_Union[RelationshipWrite, _Mapping[str, object]]]] = ..., attributes: _Optional[_Iterable[_Union[_base_pb2.Attribute, _Mapping[str, object]]]] = ..., not_after: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ...) -> None: ...

class ChangePart(_message.Message):
    __slots__ = ("tenant_id", "deletes", "relationships", "attributes", "not_after", "has_more", "additions")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    DELETES_FIELD_NUMBER: _ClassVar[int]
    RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_FIELD_NUMBER: _ClassVar[int]
    ADDITIONS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    deletes: _containers.RepeatedCompositeFieldContainer[DataFilter]
    relationships: _containers.RepeatedCompositeFieldContainer[RelationshipWrite]
    attributes: _containers.RepeatedCompositeFieldContainer[_base_pb2.Attribute]
    not_after: _timestamp_pb2.Timestamp
    has_more: bool
    additions: _containers.RepeatedCompositeFieldContainer[RelationshipWrite]
    def __init__(self, tenant_id: _Optional[str] = ..., deletes: _Optional[_Iterable[_Union[DataFilter, _Mapping[str, object]]]] = ..., relationships: _Optional[_Iterable[_Union[RelationshipWrite, _Mapping[str, object]]]] = ..., attributes: _Optional[_Iterable[_Union[_base_pb2.Attribute, _Mapping[str, object]]]] = ..., not_after: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., has_more: _Optional[bool] = ..., additions: _Optional[_Iterable[_Union[RelationshipWrite, _Mapping[str, object]]]] = ...) -> None: ...

class AddRequest(_message.Message):
    __slots__ = ("tenant_id", "schema_version", "relationships", "attributes")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    schema_version: str
    relationships: _containers.RepeatedCompositeFieldContainer[RelationshipWrite]
    attributes: _containers.RepeatedCompositeFieldContainer[_base_pb2.Attribute]
    def __init__(self, tenant_id: _Optional[str] = ..., schema_version: _Optional[str] = ..., relationships: _Optional[_Iterable[_Union[RelationshipWrite, _Mapping[str, object]]]] = ..., attributes: _Optional[_Iterable[_Union[_base_pb2.Attribute, _Mapping[str, object]]]] = ...) -> None: ...

class ImportRelationshipsRequest(_message.Message):
    __slots__ = ("tenant_id", "schema_version", "relationships")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    schema_version: str
    relationships: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, tenant_id: _Optional[str] = ..., schema_version: _Optional[str] = ..., relationships: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteRequest(_message.Message):
    __slots__ = ("tenant_id", "filters")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    filters: _containers.RepeatedCompositeFieldContainer[DataFilter]
    def __init__(self, tenant_id: _Optional[str] = ..., filters: _Optional[_Iterable[_Union[DataFilter, _Mapping[str, object]]]] = ...) -> None: ...

class ApplyResponse(_message.Message):
    __slots__ = ("snap_token", "deleted")
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    snap_token: str
    deleted: int
    def __init__(self, snap_token: _Optional[str] = ..., deleted: _Optional[int] = ...) -> None: ...

class Precondition(_message.Message):
    __slots__ = ("must_exist", "must_not_exist")
    MUST_EXIST_FIELD_NUMBER: _ClassVar[int]
    MUST_NOT_EXIST_FIELD_NUMBER: _ClassVar[int]
    must_exist: DataFilter
    must_not_exist: DataFilter
    def __init__(self, must_exist: _Optional[_Union[DataFilter, _Mapping[str, object]]] = ..., must_not_exist: _Optional[_Union[DataFilter, _Mapping[str, object]]] = ...) -> None: ...

class DataFilter(_message.Message):
    __slots__ = ("tuple_filter", "attribute_filter", "tuple")
    TUPLE_FILTER_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_FILTER_FIELD_NUMBER: _ClassVar[int]
    TUPLE_FIELD_NUMBER: _ClassVar[int]
    tuple_filter: _base_pb2.TupleFilter
    attribute_filter: _base_pb2.AttributeFilter
    tuple: _base_pb2.Tuple
    def __init__(self, tuple_filter: _Optional[_Union[_base_pb2.TupleFilter, _Mapping[str, object]]] = ..., attribute_filter: _Optional[_Union[_base_pb2.AttributeFilter, _Mapping[str, object]]] = ..., tuple: _Optional[_Union[_base_pb2.Tuple, _Mapping[str, object]]] = ...) -> None: ...

class RelationshipWrite(_message.Message):
    __slots__ = ("tuple", "starts_at", "ends_at")
    TUPLE_FIELD_NUMBER: _ClassVar[int]
    STARTS_AT_FIELD_NUMBER: _ClassVar[int]
    ENDS_AT_FIELD_NUMBER: _ClassVar[int]
    tuple: _base_pb2.Tuple
    starts_at: _timestamp_pb2.Timestamp
    ends_at: _timestamp_pb2.Timestamp
    def __init__(self, tuple: _Optional[_Union[_base_pb2.Tuple, _Mapping[str, object]]] = ..., starts_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., ends_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ...) -> None: ...
