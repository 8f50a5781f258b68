from ringward.proto.base.v1 import service_pb2 as _service_pb2
from ringward.proto.ringward.v1 import inspect_pb2 as _inspect_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Method(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    METHOD_CHECK: _ClassVar[Method]
    METHOD_BULK_CHECK: _ClassVar[Method]
    METHOD_EXPAND: _ClassVar[Method]
    METHOD_LOOKUP_ENTITY: _ClassVar[Method]
    METHOD_LOOKUP_ENTITY_STREAM: _ClassVar[Method]
    METHOD_LOOKUP_SUBJECT: _ClassVar[Method]
    METHOD_SUBJECTS: _ClassVar[Method]
    METHOD_FILTER: _ClassVar[Method]
    METHOD_READ_BACK: _ClassVar[Method]
    METHOD_WRITER_STATUS: _ClassVar[Method]
    METHOD_SUBJECT_PERMISSION: _ClassVar[Method]
    METHOD_GRANTS: _ClassVar[Method]
METHOD_CHECK: Method
METHOD_BULK_CHECK: Method
METHOD_EXPAND: Method
METHOD_LOOKUP_ENTITY: Method
METHOD_LOOKUP_ENTITY_STREAM: Method
METHOD_LOOKUP_SUBJECT: Method
METHOD_SUBJECTS: Method
METHOD_FILTER: Method
METHOD_READ_BACK: Method
METHOD_WRITER_STATUS: Method
METHOD_SUBJECT_PERMISSION: Method
METHOD_GRANTS: Method

class Asks(_message.Message):
    __slots__ = ("first_id", "requests", "options", "cancellations", "farewell", "terms", "terms_of_requests")
    FIRST_ID_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    CANCELLATIONS_FIELD_NUMBER: _ClassVar[int]
    FAREWELL_FIELD_NUMBER: _ClassVar[int]
    TERMS_FIELD_NUMBER: _ClassVar[int]
    TERMS_OF_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    first_id: int
    requests: _containers.RepeatedScalarFieldContainer[bytes]
    options: _containers.RepeatedCompositeFieldContainer[AskOptions]
    cancellations: _containers.RepeatedScalarFieldContainer[int]
    farewell: bool
    terms: _containers.RepeatedScalarFieldContainer[bytes]
    terms_of_requests: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, first_id: _Optional[int] = ..., requests: _Optional[_Iterable[bytes]] = ..., options: _Optional[_Iterable[_Union[AskOptions, _Mapping[str, object]]]] = ..., cancellations: _Optional[_Iterable[int]] = ..., farewell: _Optional[bool] = ..., terms: _Optional[_Iterable[bytes]] = ..., terms_of_requests: _Optional[_Iterable[int]] = ...) -> None: ...

class Terms(_message.Message):
    __slots__ = ("database", "head", "schema_version", "max_staleness_s", "max_outage_staleness_s", "advances_tokens", "accepts_lease", "last_head")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    HEAD_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    MAX_STALENESS_S_FIELD_NUMBER: _ClassVar[int]
    MAX_OUTAGE_STALENESS_S_FIELD_NUMBER: _ClassVar[int]
    ADVANCES_TOKENS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_LEASE_FIELD_NUMBER: _ClassVar[int]
    LAST_HEAD_FIELD_NUMBER: _ClassVar[int]
    database: Database
    head: Snapshot
    schema_version: str
    max_staleness_s: float
    max_outage_staleness_s: float
    advances_tokens: bool
    accepts_lease: bool
    last_head: Snapshot
    def __init__(self, database: _Optional[_Union[Database, _Mapping[str, object]]] = ..., head: _Optional[_Union[Snapshot, _Mapping[str, object]]] = ..., schema_version: _Optional[str] = ..., max_staleness_s: _Optional[float] = ..., max_outage_staleness_s: _Optional[float] = ..., advances_tokens: _Optional[bool] = ..., accepts_lease: _Optional[bool] = ..., last_head: _Optional[_Union[Snapshot, _Mapping[str, object]]] = ...) -> None: ...

class Database(_message.Message):
    __slots__ = ("mark", "timeline")
    MARK_FIELD_NUMBER: _ClassVar[int]
    TIMELINE_FIELD_NUMBER: _ClassVar[int]
    mark: int
    timeline: str
    def __init__(self, mark: _Optional[int] = ..., timeline: _Optional[str] = ...) -> None: ...

class ReadBackRequest(_message.Message):
    __slots__ = ("tenant",)
    TENANT_FIELD_NUMBER: _ClassVar[int]
    tenant: str
    def __init__(self, tenant: _Optional[str] = ...) -> None: ...

class WriterStatus(_message.Message):
    __slots__ = ("is_connected", "head_age_s")
    IS_CONNECTED_FIELD_NUMBER: _ClassVar[int]
    HEAD_AGE_S_FIELD_NUMBER: _ClassVar[int]
    is_connected: bool
    head_age_s: float
    def __init__(self, is_connected: _Optional[bool] = ..., head_age_s: _Optional[float] = ...) -> None: ...

class AskOptions(_message.Message):
    __slots__ = ("id", "method", "request_id", "traceparent", "tracestate", "wants_reasons")
    ID_FIELD_NUMBER: _ClassVar[int]
    METHOD_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    TRACESTATE_FIELD_NUMBER: _ClassVar[int]
    WANTS_REASONS_FIELD_NUMBER: _ClassVar[int]
    id: int
    method: Method
    request_id: str
    traceparent: str
    tracestate: str
    wants_reasons: bool
    def __init__(self, id: _Optional[int] = ..., method: _Optional[_Union[Method, str]] = ..., request_id: _Optional[str] = ..., traceparent: _Optional[str] = ..., tracestate: _Optional[str] = ..., wants_reasons: _Optional[bool] = ...) -> None: ...

class Answers(_message.Message):
    __slots__ = ("ids", "responses", "details", "farewell")
    IDS_FIELD_NUMBER: _ClassVar[int]
    RESPONSES_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    FAREWELL_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[int]
    responses: _containers.RepeatedScalarFieldContainer[bytes]
    details: _containers.RepeatedCompositeFieldContainer[AnswerDetails]
    farewell: bool
    def __init__(self, ids: _Optional[_Iterable[int]] = ..., responses: _Optional[_Iterable[bytes]] = ..., details: _Optional[_Iterable[_Union[AnswerDetails, _Mapping[str, object]]]] = ..., farewell: _Optional[bool] = ...) -> None: ...

class AnswerDetails(_message.Message):
    __slots__ = ("id", "refusal", "cause", "staleness_s", "is_token_replaced", "snapshot", "schema_version", "reasons", "is_loading", "is_clock_uncertain", "error", "question_errors")
    class Cause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        CAUSE_UNSPECIFIED: _ClassVar[AnswerDetails.Cause]
        CAUSE_REQUEST: _ClassVar[AnswerDetails.Cause]
        CAUSE_FAILURE: _ClassVar[AnswerDetails.Cause]
        CAUSE_OVERLOAD: _ClassVar[AnswerDetails.Cause]
    CAUSE_UNSPECIFIED: AnswerDetails.Cause
    CAUSE_REQUEST: AnswerDetails.Cause
    CAUSE_FAILURE: AnswerDetails.Cause
    CAUSE_OVERLOAD: AnswerDetails.Cause
    class QuestionErrorsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: Error
        def __init__(self, key: _Optional[int] = ..., value: _Optional[_Union[Error, _Mapping[str, object]]] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    STALENESS_S_FIELD_NUMBER: _ClassVar[int]
    IS_TOKEN_REPLACED_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    REASONS_FIELD_NUMBER: _ClassVar[int]
    IS_LOADING_FIELD_NUMBER: _ClassVar[int]
    IS_CLOCK_UNCERTAIN_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    QUESTION_ERRORS_FIELD_NUMBER: _ClassVar[int]
    id: int
    refusal: str
    cause: AnswerDetails.Cause
    staleness_s: float
    is_token_replaced: bool
    snapshot: Snapshot
    schema_version: str
    reasons: _containers.RepeatedCompositeFieldContainer[Reason]
    is_loading: bool
    is_clock_uncertain: bool
    error: Error
    question_errors: _containers.MessageMap[int, Error]
    def __init__(self, id: _Optional[int] = ..., refusal: _Optional[str] = ..., cause: _Optional[_Union[AnswerDetails.Cause, str]] = ..., staleness_s: _Optional[float] = ..., is_token_replaced: _Optional[bool] = ..., snapshot: _Optional[_Union[Snapshot, _Mapping[str, object]]] = ..., schema_version: _Optional[str] = ..., reasons: _Optional[_Iterable[_Union[Reason, _Mapping[str, object]]]] = ..., is_loading: _Optional[bool] = ..., is_clock_uncertain: _Optional[bool] = ..., error: _Optional[_Union[Error, _Mapping[str, object]]] = ..., question_errors: _Optional[_Mapping[int, Error]] = ...) -> None: ...

class Reason(_message.Message):
    __slots__ = ("facts", "is_cached")
    FACTS_FIELD_NUMBER: _ClassVar[int]
    IS_CACHED_FIELD_NUMBER: _ClassVar[int]
    facts: _containers.RepeatedScalarFieldContainer[str]
    is_cached: bool
    def __init__(self, facts: _Optional[_Iterable[str]] = ..., is_cached: _Optional[bool] = ...) -> None: ...

class Snapshot(_message.Message):
    __slots__ = ("xmin", "xmax", "in_progress", "time", "epoch", "late")
    XMIN_FIELD_NUMBER: _ClassVar[int]
    XMAX_FIELD_NUMBER: _ClassVar[int]
    IN_PROGRESS_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    LATE_FIELD_NUMBER: _ClassVar[int]
    xmin: int
    xmax: int
    in_progress: _containers.RepeatedScalarFieldContainer[int]
    time: int
    epoch: int
    late: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, xmin: _Optional[int] = ..., xmax: _Optional[int] = ..., in_progress: _Optional[_Iterable[int]] = ..., time: _Optional[int] = ..., epoch: _Optional[int] = ..., late: _Optional[_Iterable[int]] = ...) -> None: ...

class EntityStream(_message.Message):
    __slots__ = ("responses",)
    RESPONSES_FIELD_NUMBER: _ClassVar[int]
    responses: _containers.RepeatedCompositeFieldContainer[_service_pb2.PermissionLookupEntityStreamResponse]
    def __init__(self, responses: _Optional[_Iterable[_Union[_service_pb2.PermissionLookupEntityStreamResponse, _Mapping[str, object]]]] = ...) -> None: ...

class Error(_message.Message):
    __slots__ = ("kind", "message", "code", "is_outside_schema", "token_fault", "is_rule_failure")
    KIND_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    IS_OUTSIDE_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FAULT_FIELD_NUMBER: _ClassVar[int]
    IS_RULE_FAILURE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    message: str
    code: int
    is_outside_schema: bool
    token_fault: str
    is_rule_failure: bool
    def __init__(self, kind: _Optional[str] = ..., message: _Optional[str] = ..., code: _Optional[int] = ..., is_outside_schema: _Optional[bool] = ..., token_fault: _Optional[str] = ..., is_rule_failure: _Optional[bool] = ...) -> None: ...

class CardRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CardResponse(_message.Message):
    __slots__ = ("cluster", "lowest_protocol", "highest_protocol", "address", "zone", "weight", "release", "state", "database")
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        STATE_UNSPECIFIED: _ClassVar[CardResponse.State]
        STATE_JOINING: _ClassVar[CardResponse.State]
        STATE_SERVING: _ClassVar[CardResponse.State]
        STATE_LEAVING: _ClassVar[CardResponse.State]
    STATE_UNSPECIFIED: CardResponse.State
    STATE_JOINING: CardResponse.State
    STATE_SERVING: CardResponse.State
    STATE_LEAVING: CardResponse.State
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    LOWEST_PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    lowest_protocol: int
    highest_protocol: int
    address: str
    zone: str
    weight: int
    release: str
    state: CardResponse.State
    database: Database
    def __init__(self, cluster: _Optional[str] = ..., lowest_protocol: _Optional[int] = ..., highest_protocol: _Optional[int] = ..., address: _Optional[str] = ..., zone: _Optional[str] = ..., weight: _Optional[int] = ..., release: _Optional[str] = ..., state: _Optional[_Union[CardResponse.State, str]] = ..., database: _Optional[_Union[Database, _Mapping[str, object]]] = ...) -> None: ...

class WarmRequest(_message.Message):
    __slots__ = ("address", "zone", "weight")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    address: str
    zone: str
    weight: int
    def __init__(self, address: _Optional[str] = ..., zone: _Optional[str] = ..., weight: _Optional[int] = ...) -> None: ...

class WarmAnswers(_message.Message):
    __slots__ = ("tenants", "all_tenants")
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    tenants: _containers.RepeatedScalarFieldContainer[str]
    all_tenants: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, tenants: _Optional[_Iterable[str]] = ..., all_tenants: _Optional[_Iterable[str]] = ...) -> None: ...

class HoldingsRequest(_message.Message):
    __slots__ = ("tenants",)
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    tenants: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, tenants: _Optional[_Iterable[str]] = ...) -> None: ...

class HoldingsResponse(_message.Message):
    __slots__ = ("held", "loading")
    HELD_FIELD_NUMBER: _ClassVar[int]
    LOADING_FIELD_NUMBER: _ClassVar[int]
    held: _containers.RepeatedScalarFieldContainer[str]
    loading: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, held: _Optional[_Iterable[str]] = ..., loading: _Optional[_Iterable[str]] = ...) -> None: ...

class DescribeRequest(_message.Message):
    __slots__ = ("tenants", "tenant_search")
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    TENANT_SEARCH_FIELD_NUMBER: _ClassVar[int]
    tenants: _containers.RepeatedScalarFieldContainer[str]
    tenant_search: str
    def __init__(self, tenants: _Optional[_Iterable[str]] = ..., tenant_search: _Optional[str] = ...) -> None: ...

class DescribeResponse(_message.Message):
    __slots__ = ("description",)
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    description: Description
    def __init__(self, description: _Optional[_Union[Description, _Mapping[str, object]]] = ...) -> None: ...

class Description(_message.Message):
    __slots__ = ("card", "is_zonal", "places", "refused", "counters", "peers", "load")
    class RefusedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    CARD_FIELD_NUMBER: _ClassVar[int]
    IS_ZONAL_FIELD_NUMBER: _ClassVar[int]
    PLACES_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    COUNTERS_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    card: CardResponse
    is_zonal: bool
    places: _containers.RepeatedCompositeFieldContainer[MemberPlace]
    refused: _containers.ScalarMap[str, str]
    counters: _inspect_pb2.NodeCounters
    peers: _containers.RepeatedCompositeFieldContainer[_inspect_pb2.PeerConnection]
    load: _inspect_pb2.NodeLoad
    def __init__(self, card: _Optional[_Union[CardResponse, _Mapping[str, object]]] = ..., is_zonal: _Optional[bool] = ..., places: _Optional[_Iterable[_Union[MemberPlace, _Mapping[str, object]]]] = ..., refused: _Optional[_Mapping[str, str]] = ..., counters: _Optional[_Union[_inspect_pb2.NodeCounters, _Mapping[str, object]]] = ..., peers: _Optional[_Iterable[_Union[_inspect_pb2.PeerConnection, _Mapping[str, object]]]] = ..., load: _Optional[_Union[_inspect_pb2.NodeLoad, _Mapping[str, object]]] = ...) -> None: ...

class MemberPlace(_message.Message):
    __slots__ = ("address", "zone", "weight", "release", "share_ratio")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    SHARE_RATIO_FIELD_NUMBER: _ClassVar[int]
    address: str
    zone: str
    weight: int
    release: str
    share_ratio: float
    def __init__(self, address: _Optional[str] = ..., zone: _Optional[str] = ..., weight: _Optional[int] = ..., release: _Optional[str] = ..., share_ratio: _Optional[float] = ...) -> None: ...

class LeaveRequest(_message.Message):
    __slots__ = ("all_tenants",)
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    all_tenants: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, all_tenants: _Optional[_Iterable[str]] = ...) -> None: ...

class LeaveResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DrainRequest(_message.Message):
    __slots__ = ("address",)
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    address: str
    def __init__(self, address: _Optional[str] = ...) -> None: ...

class DrainResponse(_message.Message):
    __slots__ = ("error",)
    ERROR_FIELD_NUMBER: _ClassVar[int]
    error: Error
    def __init__(self, error: _Optional[_Union[Error, _Mapping[str, object]]] = ...) -> None: ...

class DismissRequest(_message.Message):
    __slots__ = ("address",)
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    address: str
    def __init__(self, address: _Optional[str] = ...) -> None: ...

class DismissResponse(_message.Message):
    __slots__ = ("was_unreachable",)
    WAS_UNREACHABLE_FIELD_NUMBER: _ClassVar[int]
    was_unreachable: bool
    def __init__(self, was_unreachable: _Optional[bool] = ...) -> None: ...
