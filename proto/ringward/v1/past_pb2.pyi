import datetime

from ringward.proto.base.v1 import service_pb2 as _service_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from ringward.proto.ringward.v1 import insight_pb2 as _insight_pb2
from ringward.proto.ringward.v1 import lookup_pb2 as _lookup_pb2
from ringward.proto.ringward.v1 import relationships_pb2 as _relationships_pb2
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PastRequest(_message.Message):
    __slots__ = ("tenant_id", "time", "snap_token", "check", "lookup_entity", "lookup_subject", "subjects", "subject_permission", "read_relationships", "count_relationships", "read_attributes", "explain")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    LOOKUP_ENTITY_FIELD_NUMBER: _ClassVar[int]
    LOOKUP_SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_PERMISSION_FIELD_NUMBER: _ClassVar[int]
    READ_RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    COUNT_RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    READ_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    EXPLAIN_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    time: _timestamp_pb2.Timestamp
    snap_token: str
    check: _service_pb2.PermissionCheckRequest
    lookup_entity: _service_pb2.PermissionLookupEntityRequest
    lookup_subject: _service_pb2.PermissionLookupSubjectRequest
    subjects: _service_pb2.PermissionLookupSubjectRequest
    subject_permission: _service_pb2.PermissionSubjectPermissionRequest
    read_relationships: _relationships_pb2.ReadRelationshipsRequest
    count_relationships: _relationships_pb2.CountRelationshipsRequest
    read_attributes: _service_pb2.AttributeReadRequest
    explain: _insight_pb2.ExplainRequest
    def __init__(self, tenant_id: _Optional[str] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., snap_token: _Optional[str] = ..., check: _Optional[_Union[_service_pb2.PermissionCheckRequest, _Mapping[str, object]]] = ..., lookup_entity: _Optional[_Union[_service_pb2.PermissionLookupEntityRequest, _Mapping[str, object]]] = ..., lookup_subject: _Optional[_Union[_service_pb2.PermissionLookupSubjectRequest, _Mapping[str, object]]] = ..., subjects: _Optional[_Union[_service_pb2.PermissionLookupSubjectRequest, _Mapping[str, object]]] = ..., subject_permission: _Optional[_Union[_service_pb2.PermissionSubjectPermissionRequest, _Mapping[str, object]]] = ..., read_relationships: _Optional[_Union[_relationships_pb2.ReadRelationshipsRequest, _Mapping[str, object]]] = ..., count_relationships: _Optional[_Union[_relationships_pb2.CountRelationshipsRequest, _Mapping[str, object]]] = ..., read_attributes: _Optional[_Union[_service_pb2.AttributeReadRequest, _Mapping[str, object]]] = ..., explain: _Optional[_Union[_insight_pb2.ExplainRequest, _Mapping[str, object]]] = ...) -> None: ...

class PastResponse(_message.Message):
    __slots__ = ("moment", "check", "lookup_entity", "lookup_subject", "subjects", "subject_permission", "read_relationships", "count_relationships", "read_attributes", "explain")
    MOMENT_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    LOOKUP_ENTITY_FIELD_NUMBER: _ClassVar[int]
    LOOKUP_SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_PERMISSION_FIELD_NUMBER: _ClassVar[int]
    READ_RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    COUNT_RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    READ_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    EXPLAIN_FIELD_NUMBER: _ClassVar[int]
    moment: PastMoment
    check: _service_pb2.PermissionCheckResponse
    lookup_entity: _service_pb2.PermissionLookupEntityResponse
    lookup_subject: _service_pb2.PermissionLookupSubjectResponse
    subjects: _lookup_pb2.LookupSubjectsResponse
    subject_permission: _service_pb2.PermissionSubjectPermissionResponse
    read_relationships: _relationships_pb2.ReadRelationshipsResponse
    count_relationships: _relationships_pb2.CountRelationshipsResponse
    read_attributes: _service_pb2.AttributeReadResponse
    explain: _insight_pb2.ExplainResponse
    def __init__(self, moment: _Optional[_Union[PastMoment, _Mapping[str, object]]] = ..., check: _Optional[_Union[_service_pb2.PermissionCheckResponse, _Mapping[str, object]]] = ..., lookup_entity: _Optional[_Union[_service_pb2.PermissionLookupEntityResponse, _Mapping[str, object]]] = ..., lookup_subject: _Optional[_Union[_service_pb2.PermissionLookupSubjectResponse, _Mapping[str, object]]] = ..., subjects: _Optional[_Union[_lookup_pb2.LookupSubjectsResponse, _Mapping[str, object]]] = ..., subject_permission: _Optional[_Union[_service_pb2.PermissionSubjectPermissionResponse, _Mapping[str, object]]] = ..., read_relationships: _Optional[_Union[_relationships_pb2.ReadRelationshipsResponse, _Mapping[str, object]]] = ..., count_relationships: _Optional[_Union[_relationships_pb2.CountRelationshipsResponse, _Mapping[str, object]]] = ..., read_attributes: _Optional[_Union[_service_pb2.AttributeReadResponse, _Mapping[str, object]]] = ..., explain: _Optional[_Union[_insight_pb2.ExplainResponse, _Mapping[str, object]]] = ...) -> None: ...

class PastMoment(_message.Message):
    __slots__ = ("time", "snap_token", "schema_version", "erased_subjects_missing")
    TIME_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    ERASED_SUBJECTS_MISSING_FIELD_NUMBER: _ClassVar[int]
    time: _timestamp_pb2.Timestamp
    snap_token: str
    schema_version: str
    erased_subjects_missing: bool
    def __init__(self, time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., snap_token: _Optional[str] = ..., schema_version: _Optional[str] = ..., erased_subjects_missing: _Optional[bool] = ...) -> None: ...
