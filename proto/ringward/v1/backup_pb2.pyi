import datetime

from ringward.proto.base.v1 import base_pb2 as _base_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SchemaVersion(_message.Message):
    __slots__ = ("version", "schema", "created_at")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    version: str
    schema: str
    created_at: _timestamp_pb2.Timestamp
    def __init__(self, version: _Optional[str] = ..., schema: _Optional[str] = ..., created_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ...) -> None: ...

class BackupListTenantsRequest(_message.Message):
    __slots__ = ("page_size", "continuous_token")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    continuous_token: str
    def __init__(self, page_size: _Optional[int] = ..., continuous_token: _Optional[str] = ...) -> None: ...

class BackupListTenantsResponse(_message.Message):
    __slots__ = ("tenant_ids", "continuous_token")
    TENANT_IDS_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    tenant_ids: _containers.RepeatedScalarFieldContainer[str]
    continuous_token: str
    def __init__(self, tenant_ids: _Optional[_Iterable[str]] = ..., continuous_token: _Optional[str] = ...) -> None: ...

class BackupReadTenantRequest(_message.Message):
    __slots__ = ("tenant_id",)
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    def __init__(self, tenant_id: _Optional[str] = ...) -> None: ...

class BackupReadTenantResponse(_message.Message):
    __slots__ = ("tenant", "snap_token", "schema_version")
    TENANT_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    tenant: _base_pb2.Tenant
    snap_token: str
    schema_version: str
    def __init__(self, tenant: _Optional[_Union[_base_pb2.Tenant, _Mapping[str, object]]] = ..., snap_token: _Optional[str] = ..., schema_version: _Optional[str] = ...) -> None: ...

class BackupWriteTenantRequest(_message.Message):
    __slots__ = ("tenant_id", "name", "created_at")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    name: str
    created_at: _timestamp_pb2.Timestamp
    def __init__(self, tenant_id: _Optional[str] = ..., name: _Optional[str] = ..., created_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ...) -> None: ...

class BackupWriteTenantResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BackupListSchemasRequest(_message.Message):
    __slots__ = ("tenant_id", "page_size", "continuous_token", "version", "readable")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    READABLE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    page_size: int
    continuous_token: str
    version: str
    readable: bool
    def __init__(self, tenant_id: _Optional[str] = ..., page_size: _Optional[int] = ..., continuous_token: _Optional[str] = ..., version: _Optional[str] = ..., readable: _Optional[bool] = ...) -> None: ...

class BackupListSchemasResponse(_message.Message):
    __slots__ = ("versions", "continuous_token")
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedCompositeFieldContainer[SchemaVersion]
    continuous_token: str
    def __init__(self, versions: _Optional[_Iterable[_Union[SchemaVersion, _Mapping[str, object]]]] = ..., continuous_token: _Optional[str] = ...) -> None: ...

class BackupWriteSchemasRequest(_message.Message):
    __slots__ = ("tenant_id", "versions")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    versions: _containers.RepeatedCompositeFieldContainer[SchemaVersion]
    def __init__(self, tenant_id: _Optional[str] = ..., versions: _Optional[_Iterable[_Union[SchemaVersion, _Mapping[str, object]]]] = ...) -> None: ...

class BackupWriteSchemasResponse(_message.Message):
    __slots__ = ("times_replaced",)
    TIMES_REPLACED_FIELD_NUMBER: _ClassVar[int]
    times_replaced: bool
    def __init__(self, times_replaced: _Optional[bool] = ...) -> None: ...
