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

class Paths(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PATHS_UNSPECIFIED: _ClassVar[Paths]
    PATHS_SHORTEST: _ClassVar[Paths]
    PATHS_ALL: _ClassVar[Paths]

class EventKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    EVENT_KIND_UNSPECIFIED: _ClassVar[EventKind]
    EVENT_KIND_REVOKED: _ClassVar[EventKind]
    EVENT_KIND_CANCELLED: _ClassVar[EventKind]
    EVENT_KIND_EXPIRED: _ClassVar[EventKind]
    EVENT_KIND_STARTS: _ClassVar[EventKind]
    EVENT_KIND_ENDS: _ClassVar[EventKind]

class OtherPaths(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OTHER_PATHS_UNSPECIFIED: _ClassVar[OtherPaths]
    OTHER_PATHS_NONE: _ClassVar[OtherPaths]
    OTHER_PATHS_SOME: _ClassVar[OtherPaths]

class HistoryKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    HISTORY_KIND_UNSPECIFIED: _ClassVar[HistoryKind]
    HISTORY_KIND_RELATIONSHIP: _ClassVar[HistoryKind]
    HISTORY_KIND_ATTRIBUTE: _ClassVar[HistoryKind]
    HISTORY_KIND_SCHEMA: _ClassVar[HistoryKind]
    HISTORY_KIND_BUNDLE: _ClassVar[HistoryKind]
    HISTORY_KIND_TENANT: _ClassVar[HistoryKind]
    HISTORY_KIND_ERASURE: _ClassVar[HistoryKind]

class HistoryOperation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    HISTORY_OPERATION_UNSPECIFIED: _ClassVar[HistoryOperation]
    HISTORY_OPERATION_WRITE: _ClassVar[HistoryOperation]
    HISTORY_OPERATION_DELETE: _ClassVar[HistoryOperation]

class AccessChangeKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACCESS_CHANGE_KIND_UNSPECIFIED: _ClassVar[AccessChangeKind]
    ACCESS_CHANGE_KIND_GAIN: _ClassVar[AccessChangeKind]
    ACCESS_CHANGE_KIND_LOSS: _ClassVar[AccessChangeKind]
    ACCESS_CHANGE_KIND_POSSIBLE_GAIN: _ClassVar[AccessChangeKind]
    ACCESS_CHANGE_KIND_POSSIBLE_LOSS: _ClassVar[AccessChangeKind]
    ACCESS_CHANGE_KIND_UNDECIDED: _ClassVar[AccessChangeKind]
PATHS_UNSPECIFIED: Paths
PATHS_SHORTEST: Paths
PATHS_ALL: Paths
EVENT_KIND_UNSPECIFIED: EventKind
EVENT_KIND_REVOKED: EventKind
EVENT_KIND_CANCELLED: EventKind
EVENT_KIND_EXPIRED: EventKind
EVENT_KIND_STARTS: EventKind
EVENT_KIND_ENDS: EventKind
OTHER_PATHS_UNSPECIFIED: OtherPaths
OTHER_PATHS_NONE: OtherPaths
OTHER_PATHS_SOME: OtherPaths
HISTORY_KIND_UNSPECIFIED: HistoryKind
HISTORY_KIND_RELATIONSHIP: HistoryKind
HISTORY_KIND_ATTRIBUTE: HistoryKind
HISTORY_KIND_SCHEMA: HistoryKind
HISTORY_KIND_BUNDLE: HistoryKind
HISTORY_KIND_TENANT: HistoryKind
HISTORY_KIND_ERASURE: HistoryKind
HISTORY_OPERATION_UNSPECIFIED: HistoryOperation
HISTORY_OPERATION_WRITE: HistoryOperation
HISTORY_OPERATION_DELETE: HistoryOperation
ACCESS_CHANGE_KIND_UNSPECIFIED: AccessChangeKind
ACCESS_CHANGE_KIND_GAIN: AccessChangeKind
ACCESS_CHANGE_KIND_LOSS: AccessChangeKind
ACCESS_CHANGE_KIND_POSSIBLE_GAIN: AccessChangeKind
ACCESS_CHANGE_KIND_POSSIBLE_LOSS: AccessChangeKind
ACCESS_CHANGE_KIND_UNDECIDED: AccessChangeKind

class ExplainRequest(_message.Message):
    __slots__ = ("tenant_id", "metadata", "entity", "permission", "subject", "context", "arguments", "paths", "at", "without")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    PATHS_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    metadata: _service_pb2.PermissionCheckRequestMetadata
    entity: _base_pb2.Entity
    permission: str
    subject: _base_pb2.Subject
    context: _base_pb2.Context
    arguments: _containers.RepeatedCompositeFieldContainer[_base_pb2.Argument]
    paths: Paths
    at: _timestamp_pb2.Timestamp
    without: _containers.RepeatedCompositeFieldContainer[_base_pb2.Tuple]
    def __init__(self, tenant_id: _Optional[str] = ..., metadata: _Optional[_Union[_service_pb2.PermissionCheckRequestMetadata, _Mapping[str, object]]] = ..., entity: _Optional[_Union[_base_pb2.Entity, _Mapping[str, object]]] = ..., permission: _Optional[str] = ..., subject: _Optional[_Union[_base_pb2.Subject, _Mapping[str, object]]] = ..., context: _Optional[_Union[_base_pb2.Context, _Mapping[str, object]]] = ..., arguments: _Optional[_Iterable[_Union[_base_pb2.Argument, _Mapping[str, object]]]] = ..., paths: _Optional[_Union[Paths, str]] = ..., at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., without: _Optional[_Iterable[_Union[_base_pb2.Tuple, _Mapping[str, object]]]] = ...) -> None: ...

class ExplainResponse(_message.Message):
    __slots__ = ("can", "sentence", "evidence", "changes", "obstacle", "tree", "schema_version", "snap_token", "at", "cost", "text", "latest_schema_version", "revoked", "events", "until", "until_unknown", "other_paths", "unknown_ids", "blocking_rules", "request_change", "erased_subjects_missing")
    CAN_FIELD_NUMBER: _ClassVar[int]
    SENTENCE_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    TREE_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    LATEST_SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    UNTIL_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    OTHER_PATHS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_IDS_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_RULES_FIELD_NUMBER: _ClassVar[int]
    REQUEST_CHANGE_FIELD_NUMBER: _ClassVar[int]
    ERASED_SUBJECTS_MISSING_FIELD_NUMBER: _ClassVar[int]
    can: _base_pb2.CheckResult
    sentence: str
    evidence: _containers.RepeatedCompositeFieldContainer[Evidence]
    changes: _containers.RepeatedCompositeFieldContainer[ChangeSet]
    obstacle: str
    tree: Step
    schema_version: str
    snap_token: str
    at: _timestamp_pb2.Timestamp
    cost: Cost
    text: str
    latest_schema_version: str
    revoked: _containers.RepeatedCompositeFieldContainer[HistoryEntry]
    events: _containers.RepeatedCompositeFieldContainer[Event]
    until: _timestamp_pb2.Timestamp
    until_unknown: bool
    other_paths: OtherPaths
    unknown_ids: _containers.RepeatedCompositeFieldContainer[UnknownId]
    blocking_rules: _containers.RepeatedCompositeFieldContainer[Step]
    request_change: RequestChange
    erased_subjects_missing: bool
    def __init__(self, can: _Optional[_Union[_base_pb2.CheckResult, str]] = ..., sentence: _Optional[str] = ..., evidence: _Optional[_Iterable[_Union[Evidence, _Mapping[str, object]]]] = ..., changes: _Optional[_Iterable[_Union[ChangeSet, _Mapping[str, object]]]] = ..., obstacle: _Optional[str] = ..., tree: _Optional[_Union[Step, _Mapping[str, object]]] = ..., schema_version: _Optional[str] = ..., snap_token: _Optional[str] = ..., at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., cost: _Optional[_Union[Cost, _Mapping[str, object]]] = ..., text: _Optional[str] = ..., latest_schema_version: _Optional[str] = ..., revoked: _Optional[_Iterable[_Union[HistoryEntry, _Mapping[str, object]]]] = ..., events: _Optional[_Iterable[_Union[Event, _Mapping[str, object]]]] = ..., until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., until_unknown: _Optional[bool] = ..., other_paths: _Optional[_Union[OtherPaths, str]] = ..., unknown_ids: _Optional[_Iterable[_Union[UnknownId, _Mapping[str, object]]]] = ..., blocking_rules: _Optional[_Iterable[_Union[Step, _Mapping[str, object]]]] = ..., request_change: _Optional[_Union[RequestChange, _Mapping[str, object]]] = ..., erased_subjects_missing: _Optional[bool] = ...) -> None: ...

class Event(_message.Message):
    __slots__ = ("kind", "tuple", "attribute", "time", "author", "until")
    KIND_FIELD_NUMBER: _ClassVar[int]
    TUPLE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    kind: EventKind
    tuple: _base_pb2.Tuple
    attribute: _base_pb2.Attribute
    time: _timestamp_pb2.Timestamp
    author: Author
    until: _timestamp_pb2.Timestamp
    def __init__(self, kind: _Optional[_Union[EventKind, str]] = ..., tuple: _Optional[_Union[_base_pb2.Tuple, _Mapping[str, object]]] = ..., attribute: _Optional[_Union[_base_pb2.Attribute, _Mapping[str, object]]] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., author: _Optional[_Union[Author, _Mapping[str, object]]] = ..., until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ...) -> None: ...

class UnknownId(_message.Message):
    __slots__ = ("entity", "similar_ids")
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    SIMILAR_IDS_FIELD_NUMBER: _ClassVar[int]
    entity: _base_pb2.Entity
    similar_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, entity: _Optional[_Union[_base_pb2.Entity, _Mapping[str, object]]] = ..., similar_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class Evidence(_message.Message):
    __slots__ = ("tuple", "attribute", "contextual", "since", "since_or_earlier", "author", "until", "rescheduled", "redundant", "lifts")
    TUPLE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    CONTEXTUAL_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    SINCE_OR_EARLIER_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    RESCHEDULED_FIELD_NUMBER: _ClassVar[int]
    REDUNDANT_FIELD_NUMBER: _ClassVar[int]
    LIFTS_FIELD_NUMBER: _ClassVar[int]
    tuple: _base_pb2.Tuple
    attribute: _base_pb2.Attribute
    contextual: bool
    since: _timestamp_pb2.Timestamp
    since_or_earlier: bool
    author: Author
    until: _timestamp_pb2.Timestamp
    rescheduled: HistoryEntry
    redundant: bool
    lifts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, tuple: _Optional[_Union[_base_pb2.Tuple, _Mapping[str, object]]] = ..., attribute: _Optional[_Union[_base_pb2.Attribute, _Mapping[str, object]]] = ..., contextual: _Optional[bool] = ..., since: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., since_or_earlier: _Optional[bool] = ..., author: _Optional[_Union[Author, _Mapping[str, object]]] = ..., until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., rescheduled: _Optional[_Union[HistoryEntry, _Mapping[str, object]]] = ..., redundant: _Optional[bool] = ..., lifts: _Optional[_Iterable[str]] = ...) -> None: ...

class ChangeSet(_message.Message):
    __slots__ = ("changes", "effects", "effects_complete", "broad", "summary", "lifts")
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    EFFECTS_FIELD_NUMBER: _ClassVar[int]
    EFFECTS_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    BROAD_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    LIFTS_FIELD_NUMBER: _ClassVar[int]
    changes: _containers.RepeatedCompositeFieldContainer[Change]
    effects: _containers.RepeatedCompositeFieldContainer[Effect]
    effects_complete: bool
    broad: bool
    summary: _containers.RepeatedScalarFieldContainer[str]
    lifts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, changes: _Optional[_Iterable[_Union[Change, _Mapping[str, object]]]] = ..., effects: _Optional[_Iterable[_Union[Effect, _Mapping[str, object]]]] = ..., effects_complete: _Optional[bool] = ..., broad: _Optional[bool] = ..., summary: _Optional[_Iterable[str]] = ..., lifts: _Optional[_Iterable[str]] = ...) -> None: ...

class RequestChange(_message.Message):
    __slots__ = ("text", "rules", "stored")
    TEXT_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    text: str
    rules: _containers.RepeatedCompositeFieldContainer[RuleChange]
    stored: ChangeSet
    def __init__(self, text: _Optional[str] = ..., rules: _Optional[_Iterable[_Union[RuleChange, _Mapping[str, object]]]] = ..., stored: _Optional[_Union[ChangeSet, _Mapping[str, object]]] = ...) -> None: ...

class RuleChange(_message.Message):
    __slots__ = ("call", "holds")
    CALL_FIELD_NUMBER: _ClassVar[int]
    HOLDS_FIELD_NUMBER: _ClassVar[int]
    call: Step
    holds: bool
    def __init__(self, call: _Optional[_Union[Step, _Mapping[str, object]]] = ..., holds: _Optional[bool] = ...) -> None: ...

class Effect(_message.Message):
    __slots__ = ("entity", "permission", "granted", "others", "certain")
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    GRANTED_FIELD_NUMBER: _ClassVar[int]
    OTHERS_FIELD_NUMBER: _ClassVar[int]
    CERTAIN_FIELD_NUMBER: _ClassVar[int]
    entity: _base_pb2.Entity
    permission: str
    granted: bool
    others: bool
    certain: bool
    def __init__(self, entity: _Optional[_Union[_base_pb2.Entity, _Mapping[str, object]]] = ..., permission: _Optional[str] = ..., granted: _Optional[bool] = ..., others: _Optional[bool] = ..., certain: _Optional[bool] = ...) -> None: ...

class Change(_message.Message):
    __slots__ = ("add", "tuple", "attribute", "replaces_start", "ends_at", "missing", "replaces")
    ADD_FIELD_NUMBER: _ClassVar[int]
    TUPLE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    REPLACES_START_FIELD_NUMBER: _ClassVar[int]
    ENDS_AT_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    add: bool
    tuple: _base_pb2.Tuple
    attribute: _base_pb2.Attribute
    replaces_start: _timestamp_pb2.Timestamp
    ends_at: _timestamp_pb2.Timestamp
    missing: bool
    replaces: _base_pb2.Attribute
    def __init__(self, add: _Optional[bool] = ..., tuple: _Optional[_Union[_base_pb2.Tuple, _Mapping[str, object]]] = ..., attribute: _Optional[_Union[_base_pb2.Attribute, _Mapping[str, object]]] = ..., replaces_start: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., ends_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., missing: _Optional[bool] = ..., replaces: _Optional[_Union[_base_pb2.Attribute, _Mapping[str, object]]] = ...) -> None: ...

class Step(_message.Message):
    __slots__ = ("entity", "name", "can", "error", "excluded", "definition", "line", "evidence", "values", "steps", "left_out")
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CAN_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    EXCLUDED_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    LINE_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    entity: _base_pb2.Entity
    name: str
    can: _base_pb2.CheckResult
    error: str
    excluded: bool
    definition: str
    line: int
    evidence: _containers.RepeatedCompositeFieldContainer[Evidence]
    values: _containers.RepeatedCompositeFieldContainer[SeenValue]
    steps: _containers.RepeatedCompositeFieldContainer[Step]
    left_out: int
    def __init__(self, entity: _Optional[_Union[_base_pb2.Entity, _Mapping[str, object]]] = ..., name: _Optional[str] = ..., can: _Optional[_Union[_base_pb2.CheckResult, str]] = ..., error: _Optional[str] = ..., excluded: _Optional[bool] = ..., definition: _Optional[str] = ..., line: _Optional[int] = ..., evidence: _Optional[_Iterable[_Union[Evidence, _Mapping[str, object]]]] = ..., values: _Optional[_Iterable[_Union[SeenValue, _Mapping[str, object]]]] = ..., steps: _Optional[_Iterable[_Union[Step, _Mapping[str, object]]]] = ..., left_out: _Optional[int] = ...) -> None: ...

class SeenValue(_message.Message):
    __slots__ = ("name", "value")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class Cost(_message.Message):
    __slots__ = ("duration_us", "rounds", "entities_read", "check_count")
    DURATION_US_FIELD_NUMBER: _ClassVar[int]
    ROUNDS_FIELD_NUMBER: _ClassVar[int]
    ENTITIES_READ_FIELD_NUMBER: _ClassVar[int]
    CHECK_COUNT_FIELD_NUMBER: _ClassVar[int]
    duration_us: int
    rounds: int
    entities_read: int
    check_count: int
    def __init__(self, duration_us: _Optional[int] = ..., rounds: _Optional[int] = ..., entities_read: _Optional[int] = ..., check_count: _Optional[int] = ...) -> None: ...

class DecisionsRequest(_message.Message):
    __slots__ = ("tenant_id", "since", "until", "id", "can", "permission", "entity", "subject", "request_id", "limit", "follow", "failed", "slow")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    CAN_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    SLOW_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    since: _timestamp_pb2.Timestamp
    until: _timestamp_pb2.Timestamp
    id: str
    can: _base_pb2.CheckResult
    permission: str
    entity: str
    subject: str
    request_id: str
    limit: int
    follow: bool
    failed: bool
    slow: bool
    def __init__(self, tenant_id: _Optional[str] = ..., since: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., id: _Optional[str] = ..., can: _Optional[_Union[_base_pb2.CheckResult, str]] = ..., permission: _Optional[str] = ..., entity: _Optional[str] = ..., subject: _Optional[str] = ..., request_id: _Optional[str] = ..., limit: _Optional[int] = ..., follow: _Optional[bool] = ..., failed: _Optional[bool] = ..., slow: _Optional[bool] = ...) -> None: ...

class DecisionsResponse(_message.Message):
    __slots__ = ("decision",)
    DECISION_FIELD_NUMBER: _ClassVar[int]
    decision: Decision
    def __init__(self, decision: _Optional[_Union[Decision, _Mapping[str, object]]] = ...) -> None: ...

class ReplayRequest(_message.Message):
    __slots__ = ("tenant_id", "schema", "decisions", "explain")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    DECISIONS_FIELD_NUMBER: _ClassVar[int]
    EXPLAIN_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    schema: str
    decisions: _containers.RepeatedCompositeFieldContainer[Decision]
    explain: bool
    def __init__(self, tenant_id: _Optional[str] = ..., schema: _Optional[str] = ..., decisions: _Optional[_Iterable[_Union[Decision, _Mapping[str, object]]]] = ..., explain: _Optional[bool] = ...) -> None: ...

class ReplayResponse(_message.Message):
    __slots__ = ("decisions",)
    DECISIONS_FIELD_NUMBER: _ClassVar[int]
    decisions: _containers.RepeatedCompositeFieldContainer[ReplayedDecision]
    def __init__(self, decisions: _Optional[_Iterable[_Union[ReplayedDecision, _Mapping[str, object]]]] = ...) -> None: ...

class ReplayedDecision(_message.Message):
    __slots__ = ("can", "error", "at_present", "sentence", "independent_of_masked")
    CAN_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    AT_PRESENT_FIELD_NUMBER: _ClassVar[int]
    SENTENCE_FIELD_NUMBER: _ClassVar[int]
    INDEPENDENT_OF_MASKED_FIELD_NUMBER: _ClassVar[int]
    can: _base_pb2.CheckResult
    error: str
    at_present: bool
    sentence: str
    independent_of_masked: bool
    def __init__(self, can: _Optional[_Union[_base_pb2.CheckResult, str]] = ..., error: _Optional[str] = ..., at_present: _Optional[bool] = ..., sentence: _Optional[str] = ..., independent_of_masked: _Optional[bool] = ...) -> None: ...

class Decision(_message.Message):
    __slots__ = ("id", "time", "node", "tenant_id", "method", "entity", "permission", "subject", "arguments", "context", "masked", "can", "error", "evidence", "schema_version", "snap_token", "cached", "cost", "caller", "request_id", "trace_id", "sampling_rate", "depth", "masked_fields", "slow")
    ID_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    METHOD_FIELD_NUMBER: _ClassVar[int]
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    MASKED_FIELD_NUMBER: _ClassVar[int]
    CAN_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CACHED_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    SAMPLING_RATE_FIELD_NUMBER: _ClassVar[int]
    DEPTH_FIELD_NUMBER: _ClassVar[int]
    MASKED_FIELDS_FIELD_NUMBER: _ClassVar[int]
    SLOW_FIELD_NUMBER: _ClassVar[int]
    id: str
    time: _timestamp_pb2.Timestamp
    node: str
    tenant_id: str
    method: str
    entity: str
    permission: str
    subject: str
    arguments: _containers.RepeatedScalarFieldContainer[str]
    context: _base_pb2.Context
    masked: bool
    can: _base_pb2.CheckResult
    error: str
    evidence: _containers.RepeatedScalarFieldContainer[str]
    schema_version: str
    snap_token: str
    cached: bool
    cost: Cost
    caller: Caller
    request_id: str
    trace_id: str
    sampling_rate: float
    depth: int
    masked_fields: _containers.RepeatedScalarFieldContainer[str]
    slow: bool
    def __init__(self, id: _Optional[str] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., node: _Optional[str] = ..., tenant_id: _Optional[str] = ..., method: _Optional[str] = ..., entity: _Optional[str] = ..., permission: _Optional[str] = ..., subject: _Optional[str] = ..., arguments: _Optional[_Iterable[str]] = ..., context: _Optional[_Union[_base_pb2.Context, _Mapping[str, object]]] = ..., masked: _Optional[bool] = ..., can: _Optional[_Union[_base_pb2.CheckResult, str]] = ..., error: _Optional[str] = ..., evidence: _Optional[_Iterable[str]] = ..., schema_version: _Optional[str] = ..., snap_token: _Optional[str] = ..., cached: _Optional[bool] = ..., cost: _Optional[_Union[Cost, _Mapping[str, object]]] = ..., caller: _Optional[_Union[Caller, _Mapping[str, object]]] = ..., request_id: _Optional[str] = ..., trace_id: _Optional[str] = ..., sampling_rate: _Optional[float] = ..., depth: _Optional[int] = ..., masked_fields: _Optional[_Iterable[str]] = ..., slow: _Optional[bool] = ...) -> None: ...

class Caller(_message.Message):
    __slots__ = ("key_id", "address", "agent")
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    AGENT_FIELD_NUMBER: _ClassVar[int]
    key_id: str
    address: str
    agent: str
    def __init__(self, key_id: _Optional[str] = ..., address: _Optional[str] = ..., agent: _Optional[str] = ...) -> None: ...

class HistoryRequest(_message.Message):
    __slots__ = ("tenant_id", "entity", "subject", "involving", "relation", "caller", "request_id", "kinds", "operation", "since", "until", "page_size", "continuous_token")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    INVOLVING_FIELD_NUMBER: _ClassVar[int]
    RELATION_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    entity: str
    subject: str
    involving: str
    relation: str
    caller: str
    request_id: str
    kinds: _containers.RepeatedScalarFieldContainer[HistoryKind]
    operation: HistoryOperation
    since: _timestamp_pb2.Timestamp
    until: _timestamp_pb2.Timestamp
    page_size: int
    continuous_token: str
    def __init__(self, tenant_id: _Optional[str] = ..., entity: _Optional[str] = ..., subject: _Optional[str] = ..., involving: _Optional[str] = ..., relation: _Optional[str] = ..., caller: _Optional[str] = ..., request_id: _Optional[str] = ..., kinds: _Optional[_Iterable[_Union[HistoryKind, str]]] = ..., operation: _Optional[_Union[HistoryOperation, str]] = ..., since: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., until: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., page_size: _Optional[int] = ..., continuous_token: _Optional[str] = ...) -> None: ...

class HistoryResponse(_message.Message):
    __slots__ = ("entries", "continuous_token")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[HistoryEntry]
    continuous_token: str
    def __init__(self, entries: _Optional[_Iterable[_Union[HistoryEntry, _Mapping[str, object]]]] = ..., continuous_token: _Optional[str] = ...) -> None: ...

class HistoryEntry(_message.Message):
    __slots__ = ("id", "time", "kind", "operation", "item", "tuple", "attribute", "author", "starts_at", "ends_at", "renamed_tuple", "renamed_attribute")
    ID_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    ITEM_FIELD_NUMBER: _ClassVar[int]
    TUPLE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    STARTS_AT_FIELD_NUMBER: _ClassVar[int]
    ENDS_AT_FIELD_NUMBER: _ClassVar[int]
    RENAMED_TUPLE_FIELD_NUMBER: _ClassVar[int]
    RENAMED_ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    id: str
    time: _timestamp_pb2.Timestamp
    kind: HistoryKind
    operation: HistoryOperation
    item: str
    tuple: _base_pb2.Tuple
    attribute: _base_pb2.Attribute
    author: Author
    starts_at: _timestamp_pb2.Timestamp
    ends_at: _timestamp_pb2.Timestamp
    renamed_tuple: _base_pb2.Tuple
    renamed_attribute: _base_pb2.Attribute
    def __init__(self, id: _Optional[str] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., kind: _Optional[_Union[HistoryKind, str]] = ..., operation: _Optional[_Union[HistoryOperation, str]] = ..., item: _Optional[str] = ..., tuple: _Optional[_Union[_base_pb2.Tuple, _Mapping[str, object]]] = ..., attribute: _Optional[_Union[_base_pb2.Attribute, _Mapping[str, object]]] = ..., author: _Optional[_Union[Author, _Mapping[str, object]]] = ..., starts_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., ends_at: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ..., renamed_tuple: _Optional[_Union[_base_pb2.Tuple, _Mapping[str, object]]] = ..., renamed_attribute: _Optional[_Union[_base_pb2.Attribute, _Mapping[str, object]]] = ...) -> None: ...

class Author(_message.Message):
    __slots__ = ("caller", "request_id", "reason", "bundle", "undo")
    CALLER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    UNDO_FIELD_NUMBER: _ClassVar[int]
    caller: str
    request_id: str
    reason: str
    bundle: str
    undo: bool
    def __init__(self, caller: _Optional[str] = ..., request_id: _Optional[str] = ..., reason: _Optional[str] = ..., bundle: _Optional[str] = ..., undo: _Optional[bool] = ...) -> None: ...

class CompareSchemaRequest(_message.Message):
    __slots__ = ("tenant_id", "schema", "schema_version", "time_limit_ms", "examples")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    TIME_LIMIT_MS_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    schema: str
    schema_version: str
    time_limit_ms: int
    examples: int
    def __init__(self, tenant_id: _Optional[str] = ..., schema: _Optional[str] = ..., schema_version: _Optional[str] = ..., time_limit_ms: _Optional[int] = ..., examples: _Optional[int] = ...) -> None: ...

class CompareSchemaResponse(_message.Message):
    __slots__ = ("progress", "snap_token", "schema_version", "result")
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    SNAP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    progress: float
    snap_token: str
    schema_version: str
    result: PermissionImpact
    def __init__(self, progress: _Optional[float] = ..., snap_token: _Optional[str] = ..., schema_version: _Optional[str] = ..., result: _Optional[_Union[PermissionImpact, _Mapping[str, object]]] = ...) -> None: ...

class PermissionImpact(_message.Message):
    __slots__ = ("entity_type", "permission", "affected", "incomplete", "changes", "may_widen", "may_narrow", "summary")
    ENTITY_TYPE_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    AFFECTED_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    MAY_WIDEN_FIELD_NUMBER: _ClassVar[int]
    MAY_NARROW_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    entity_type: str
    permission: str
    affected: bool
    incomplete: str
    changes: _containers.RepeatedCompositeFieldContainer[AccessChange]
    may_widen: bool
    may_narrow: bool
    summary: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, entity_type: _Optional[str] = ..., permission: _Optional[str] = ..., affected: _Optional[bool] = ..., incomplete: _Optional[str] = ..., changes: _Optional[_Iterable[_Union[AccessChange, _Mapping[str, object]]]] = ..., may_widen: _Optional[bool] = ..., may_narrow: _Optional[bool] = ..., summary: _Optional[_Iterable[str]] = ...) -> None: ...

class AccessChange(_message.Message):
    __slots__ = ("kind", "subject_type", "everyone", "subjects", "entities", "unstored_entities", "examples", "as_of")
    KIND_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_TYPE_FIELD_NUMBER: _ClassVar[int]
    EVERYONE_FIELD_NUMBER: _ClassVar[int]
    SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    ENTITIES_FIELD_NUMBER: _ClassVar[int]
    UNSTORED_ENTITIES_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    AS_OF_FIELD_NUMBER: _ClassVar[int]
    kind: AccessChangeKind
    subject_type: str
    everyone: bool
    subjects: int
    entities: int
    unstored_entities: bool
    examples: _containers.RepeatedCompositeFieldContainer[ChangedCheck]
    as_of: _timestamp_pb2.Timestamp
    def __init__(self, kind: _Optional[_Union[AccessChangeKind, str]] = ..., subject_type: _Optional[str] = ..., everyone: _Optional[bool] = ..., subjects: _Optional[int] = ..., entities: _Optional[int] = ..., unstored_entities: _Optional[bool] = ..., examples: _Optional[_Iterable[_Union[ChangedCheck, _Mapping[str, object]]]] = ..., as_of: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping[str, object]]] = ...) -> None: ...

class ChangedCheck(_message.Message):
    __slots__ = ("entity_id", "subject_id")
    ENTITY_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_ID_FIELD_NUMBER: _ClassVar[int]
    entity_id: str
    subject_id: str
    def __init__(self, entity_id: _Optional[str] = ..., subject_id: _Optional[str] = ...) -> None: ...
