import datetime

from google.protobuf import timestamp_pb2 as _timestamp_pb2
from ringward.proto.ringward.v1 import insight_pb2 as _insight_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class UndoAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    UNDO_ACTION_UNSPECIFIED: _ClassVar[UndoAction]
    UNDO_ACTION_RESTORE: _ClassVar[UndoAction]
    UNDO_ACTION_REMOVE: _ClassVar[UndoAction]
    UNDO_ACTION_LEAVE: _ClassVar[UndoAction]
    UNDO_ACTION_ENDED: _ClassVar[UndoAction]

class UndoObstacle(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    UNDO_OBSTACLE_UNSPECIFIED: _ClassVar[UndoObstacle]
    UNDO_OBSTACLE_CHANGED: _ClassVar[UndoObstacle]
    UNDO_OBSTACLE_UNKNOWN_TIMES: _ClassVar[UndoObstacle]
    UNDO_OBSTACLE_ERASED: _ClassVar[UndoObstacle]
    UNDO_OBSTACLE_SCHEMA: _ClassVar[UndoObstacle]
UNDO_ACTION_UNSPECIFIED: UndoAction
UNDO_ACTION_RESTORE: UndoAction
UNDO_ACTION_REMOVE: UndoAction
UNDO_ACTION_LEAVE: UndoAction
UNDO_ACTION_ENDED: UndoAction
UNDO_OBSTACLE_UNSPECIFIED: UndoObstacle
UNDO_OBSTACLE_CHANGED: UndoObstacle
UNDO_OBSTACLE_UNKNOWN_TIMES: UndoObstacle
UNDO_OBSTACLE_ERASED: UndoObstacle
UNDO_OBSTACLE_SCHEMA: UndoObstacle

class UndoRequest(_message.Message):
    __slots__ = ("tenant_id", "request_id", "caller", "since", "until", "plan_id", "plan_token", "allow_missing_bans")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    PLAN_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ALLOW_MISSING_BANS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    request_id: str
    caller: str
    since: _timestamp_pb2.Timestamp
    until: _timestamp_pb2.Timestamp
    plan_id: str
    plan_token: str
    allow_missing_bans: bool
    def __init__(self, tenant_id: _Optional[str] = ..., request_id: _Optional[str] = ..., caller: _Optional[str] = ..., since: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., plan_id: _Optional[str] = ..., plan_token: _Optional[str] = ..., allow_missing_bans: _Optional[bool] = ...) -> None: ...

class UndoResponse(_message.Message):
    __slots__ = ("rows", "summary")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    rows: _containers.RepeatedCompositeFieldContainer[UndoRow]
    summary: UndoSummary
    def __init__(self, rows: _Optional[_Iterable[_Union[UndoRow, _Mapping[str, object]]]] = ..., summary: _Optional[_Union[UndoSummary, _Mapping[str, object]]] = ...) -> None: ...

class UndoRow(_message.Message):
    __slots__ = ("action", "earlier", "current", "key", "obstacle", "changed_by", "lifts_ban")
    ACTION_FIELD_NUMBER: _ClassVar[int]
    EARLIER_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    CHANGED_BY_FIELD_NUMBER: _ClassVar[int]
    LIFTS_BAN_FIELD_NUMBER: _ClassVar[int]
    action: UndoAction
    earlier: str
    current: str
    key: str
    obstacle: UndoObstacle
    changed_by: _insight_pb2.HistoryEntry
    lifts_ban: str
    def __init__(self, action: _Optional[_Union[UndoAction, str]] = ..., earlier: _Optional[str] = ..., current: _Optional[str] = ..., key: _Optional[str] = ..., obstacle: _Optional[_Union[UndoObstacle, str]] = ..., changed_by: _Optional[_Union[_insight_pb2.HistoryEntry, _Mapping[str, object]]] = ..., lifts_ban: _Optional[str] = ...) -> None: ...

class UndoSummary(_message.Message):
    __slots__ = ("calls", "call_count", "restored", "removed", "left", "ended", "other_changes", "since", "until", "plan_id", "snap_token", "request_id", "warnings", "plan_token")
    CALLS_FIELD_NUMBER: _ClassVar[int]
    CALL_COUNT_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    OTHER_CHANGES_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    PLAN_TOKEN_FIELD_NUMBER: _ClassVar[int]
    calls: _containers.RepeatedCompositeFieldContainer[UndoneCall]
    call_count: int
    restored: int
    removed: int
    left: int
    ended: int
    other_changes: int
    since: _timestamp_pb2.Timestamp
    until: _timestamp_pb2.Timestamp
    plan_id: str
    snap_token: str
    request_id: str
    warnings: _containers.RepeatedScalarFieldContainer[str]
    plan_token: str
    def __init__(self, calls: _Optional[_Iterable[_Union[UndoneCall, _Mapping[str, object]]]] = ..., call_count: _Optional[int] = ..., restored: _Optional[int] = ..., removed: _Optional[int] = ..., left: _Optional[int] = ..., ended: _Optional[int] = ..., other_changes: _Optional[int] = ..., since: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., plan_id: _Optional[str] = ..., snap_token: _Optional[str] = ..., request_id: _Optional[str] = ..., warnings: _Optional[_Iterable[str]] = ..., plan_token: _Optional[str] = ...) -> None: ...

class UndoneCall(_message.Message):
    __slots__ = ("author", "since", "until", "written", "deleted")
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    author: _insight_pb2.Author
    since: _timestamp_pb2.Timestamp
    until: _timestamp_pb2.Timestamp
    written: int
    deleted: int
    def __init__(self, author: _Optional[_Union[_insight_pb2.Author, _Mapping[str, object]]] = ..., since: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., written: _Optional[int] = ..., deleted: _Optional[int] = ...) -> None: ...
