from ringward.proto.base.v1 import base_pb2 as _base_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class EraseSubjectRequest(_message.Message):
    __slots__ = ("tenant_id", "subject", "dry_run", "keep_bans", "node_count", "erased_at", "lift_bans")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    KEEP_BANS_FIELD_NUMBER: _ClassVar[int]
    NODE_COUNT_FIELD_NUMBER: _ClassVar[int]
    ERASED_AT_FIELD_NUMBER: _ClassVar[int]
    LIFT_BANS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    subject: _base_pb2.Entity
    dry_run: bool
    keep_bans: bool
    node_count: int
    erased_at: _containers.RepeatedScalarFieldContainer[str]
    lift_bans: bool
    def __init__(self, tenant_id: _Optional[str] = ..., subject: _Optional[_Union[_base_pb2.Entity, _Mapping[str, object]]] = ..., dry_run: _Optional[bool] = ..., keep_bans: _Optional[bool] = ..., node_count: _Optional[int] = ..., erased_at: _Optional[_Iterable[str]] = ..., lift_bans: _Optional[bool] = ...) -> None: ...

class EraseSubjectResponse(_message.Message):
    __slots__ = ("snap_token", "deleted", "rows", "history_entries", "decisions", "redacted", "remaining", "out_of_reach", "bans", "similar", "found", "erased_at", "lost_past")
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    HISTORY_ENTRIES_FIELD_NUMBER: _ClassVar[int]
    DECISIONS_FIELD_NUMBER: _ClassVar[int]
    REDACTED_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    OUT_OF_REACH_FIELD_NUMBER: _ClassVar[int]
    BANS_FIELD_NUMBER: _ClassVar[int]
    SIMILAR_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    ERASED_AT_FIELD_NUMBER: _ClassVar[int]
    LOST_PAST_FIELD_NUMBER: _ClassVar[int]
    snap_token: str
    deleted: int
    rows: int
    history_entries: int
    decisions: int
    redacted: int
    remaining: _containers.RepeatedScalarFieldContainer[str]
    out_of_reach: _containers.RepeatedScalarFieldContainer[str]
    bans: _containers.RepeatedCompositeFieldContainer[Ban]
    similar: _containers.RepeatedScalarFieldContainer[str]
    found: bool
    erased_at: _containers.RepeatedScalarFieldContainer[str]
    lost_past: _containers.RepeatedCompositeFieldContainer[LostPast]
    def __init__(self, snap_token: _Optional[str] = ..., deleted: _Optional[int] = ..., rows: _Optional[int] = ..., history_entries: _Optional[int] = ..., decisions: _Optional[int] = ..., redacted: _Optional[int] = ..., remaining: _Optional[_Iterable[str]] = ..., out_of_reach: _Optional[_Iterable[str]] = ..., bans: _Optional[_Iterable[_Union[Ban, _Mapping[str, object]]]] = ..., similar: _Optional[_Iterable[str]] = ..., found: _Optional[bool] = ..., erased_at: _Optional[_Iterable[str]] = ..., lost_past: _Optional[_Iterable[_Union[LostPast, _Mapping[str, object]]]] = ...) -> None: ...

class LostPast(_message.Message):
    __slots__ = ("permission", "reason", "checks_remain", "known_subjects_remain")
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CHECKS_REMAIN_FIELD_NUMBER: _ClassVar[int]
    KNOWN_SUBJECTS_REMAIN_FIELD_NUMBER: _ClassVar[int]
    permission: str
    reason: str
    checks_remain: bool
    known_subjects_remain: bool
    def __init__(self, permission: _Optional[str] = ..., reason: _Optional[str] = ..., checks_remain: _Optional[bool] = ..., known_subjects_remain: _Optional[bool] = ...) -> None: ...

class Ban(_message.Message):
    __slots__ = ("fact", "permission", "pending")
    FACT_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    fact: str
    permission: str
    pending: bool
    def __init__(self, fact: _Optional[str] = ..., permission: _Optional[str] = ..., pending: _Optional[bool] = ...) -> None: ...
