from ringward.proto.base.v1 import base_pb2 as _base_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CascadeRequest(_message.Message):
    __slots__ = ("tenant_id", "entities", "belongs_to", "plan_id", "lift_restrictions")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    ENTITIES_FIELD_NUMBER: _ClassVar[int]
    BELONGS_TO_FIELD_NUMBER: _ClassVar[int]
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    LIFT_RESTRICTIONS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    entities: _containers.RepeatedCompositeFieldContainer[_base_pb2.Entity]
    belongs_to: _containers.RepeatedCompositeFieldContainer[_base_pb2.RelationReference]
    plan_id: str
    lift_restrictions: bool
    def __init__(self, tenant_id: _Optional[str] = ..., entities: _Optional[_Iterable[_Union[_base_pb2.Entity, _Mapping[str, object]]]] = ..., belongs_to: _Optional[_Iterable[_Union[_base_pb2.RelationReference, _Mapping[str, object]]]] = ..., plan_id: _Optional[str] = ..., lift_restrictions: _Optional[bool] = ...) -> None: ...

class CascadeResponse(_message.Message):
    __slots__ = ("shared", "restrictions", "summary")
    SHARED_FIELD_NUMBER: _ClassVar[int]
    RESTRICTIONS_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    shared: _containers.RepeatedCompositeFieldContainer[SharedEntity]
    restrictions: _containers.RepeatedCompositeFieldContainer[LostRestriction]
    summary: CascadeSummary
    def __init__(self, shared: _Optional[_Iterable[_Union[SharedEntity, _Mapping[str, object]]]] = ..., restrictions: _Optional[_Iterable[_Union[LostRestriction, _Mapping[str, object]]]] = ..., summary: _Optional[_Union[CascadeSummary, _Mapping[str, object]]] = ...) -> None: ...

class SharedEntity(_message.Message):
    __slots__ = ("entity", "belongs_to")
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    BELONGS_TO_FIELD_NUMBER: _ClassVar[int]
    entity: str
    belongs_to: str
    def __init__(self, entity: _Optional[str] = ..., belongs_to: _Optional[str] = ...) -> None: ...

class LostRestriction(_message.Message):
    __slots__ = ("row", "permission", "operand")
    ROW_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    OPERAND_FIELD_NUMBER: _ClassVar[int]
    row: str
    permission: str
    operand: str
    def __init__(self, row: _Optional[str] = ..., permission: _Optional[str] = ..., operand: _Optional[str] = ...) -> None: ...

class CascadeSummary(_message.Message):
    __slots__ = ("types", "deleted", "warnings", "plan_id", "snap_token", "request_id")
    TYPES_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    types: _containers.RepeatedCompositeFieldContainer[CascadeCount]
    deleted: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    plan_id: str
    snap_token: str
    request_id: str
    def __init__(self, types: _Optional[_Iterable[_Union[CascadeCount, _Mapping[str, object]]]] = ..., deleted: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ..., plan_id: _Optional[str] = ..., snap_token: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class CascadeCount(_message.Message):
    __slots__ = ("entity_type", "entities", "relationships", "attributes", "references")
    ENTITY_TYPE_FIELD_NUMBER: _ClassVar[int]
    ENTITIES_FIELD_NUMBER: _ClassVar[int]
    RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    entity_type: str
    entities: int
    relationships: int
    attributes: int
    references: int
    def __init__(self, entity_type: _Optional[str] = ..., entities: _Optional[int] = ..., relationships: _Optional[int] = ..., attributes: _Optional[int] = ..., references: _Optional[int] = ...) -> None: ...

class PlanDeleteResponse(_message.Message):
    __slots__ = ("restrictions", "is_partial")
    RESTRICTIONS_FIELD_NUMBER: _ClassVar[int]
    IS_PARTIAL_FIELD_NUMBER: _ClassVar[int]
    restrictions: _containers.RepeatedCompositeFieldContainer[LostRestriction]
    is_partial: bool
    def __init__(self, restrictions: _Optional[_Iterable[_Union[LostRestriction, _Mapping[str, object]]]] = ..., is_partial: _Optional[bool] = ...) -> None: ...
