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

class Question(_message.Message):
    __slots__ = ("entity_type", "entity_id", "permission", "subject_type", "subject_id", "subject_relation", "arguments")
    ENTITY_TYPE_FIELD_NUMBER: _ClassVar[int]
    ENTITY_ID_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_TYPE_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_RELATION_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    entity_type: str
    entity_id: str
    permission: str
    subject_type: str
    subject_id: str
    subject_relation: str
    arguments: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, entity_type: _Optional[str] = ..., entity_id: _Optional[str] = ..., permission: _Optional[str] = ..., subject_type: _Optional[str] = ..., subject_id: _Optional[str] = ..., subject_relation: _Optional[str] = ..., arguments: _Optional[_Iterable[str]] = ...) -> None: ...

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
    __slots__ = ("address", "zone", "weight", "most")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    MOST_FIELD_NUMBER: _ClassVar[int]
    address: str
    zone: str
    weight: int
    most: int
    def __init__(self, address: _Optional[str] = ..., zone: _Optional[str] = ..., weight: _Optional[int] = ..., most: _Optional[int] = ...) -> None: ...

class WarmAnswers(_message.Message):
    __slots__ = ("answers", "tenants", "all_tenants")
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    answers: _containers.RepeatedCompositeFieldContainer[KeptAnswer]
    tenants: _containers.RepeatedScalarFieldContainer[str]
    all_tenants: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, answers: _Optional[_Iterable[_Union[KeptAnswer, _Mapping[str, object]]]] = ..., tenants: _Optional[_Iterable[str]] = ..., all_tenants: _Optional[_Iterable[str]] = ...) -> None: ...

class KeptAnswer(_message.Message):
    __slots__ = ("key", "depth", "outcome")
    KEY_FIELD_NUMBER: _ClassVar[int]
    DEPTH_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    key: _containers.RepeatedScalarFieldContainer[str]
    depth: int
    outcome: bytes
    def __init__(self, key: _Optional[_Iterable[str]] = ..., depth: _Optional[int] = ..., outcome: _Optional[bytes] = ...) -> None: ...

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
    __slots__ = ("with_others", "tenants", "tenant_search")
    WITH_OTHERS_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    TENANT_SEARCH_FIELD_NUMBER: _ClassVar[int]
    with_others: bool
    tenants: _containers.RepeatedScalarFieldContainer[str]
    tenant_search: str
    def __init__(self, with_others: _Optional[bool] = ..., tenants: _Optional[_Iterable[str]] = ..., tenant_search: _Optional[str] = ...) -> None: ...

class DescribeResponse(_message.Message):
    __slots__ = ("descriptions", "silences")
    DESCRIPTIONS_FIELD_NUMBER: _ClassVar[int]
    SILENCES_FIELD_NUMBER: _ClassVar[int]
    descriptions: _containers.RepeatedCompositeFieldContainer[Description]
    silences: _containers.RepeatedCompositeFieldContainer[Silence]
    def __init__(self, descriptions: _Optional[_Iterable[_Union[Description, _Mapping[str, object]]]] = ..., silences: _Optional[_Iterable[_Union[Silence, _Mapping[str, object]]]] = ...) -> None: ...

class Description(_message.Message):
    __slots__ = ("card", "is_zonal", "places", "refused", "counts", "peers", "load", "verdict", "busiest_tenants")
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
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    BUSIEST_TENANTS_FIELD_NUMBER: _ClassVar[int]
    card: CardResponse
    is_zonal: bool
    places: _containers.RepeatedCompositeFieldContainer[MemberPlace]
    refused: _containers.ScalarMap[str, str]
    counts: Counts
    peers: _containers.RepeatedCompositeFieldContainer[PeerState]
    load: _inspect_pb2.NodeLoad
    verdict: _inspect_pb2.ClusterVerdict
    busiest_tenants: _inspect_pb2.BusiestTenants
    def __init__(self, card: _Optional[_Union[CardResponse, _Mapping[str, object]]] = ..., is_zonal: _Optional[bool] = ..., places: _Optional[_Iterable[_Union[MemberPlace, _Mapping[str, object]]]] = ..., refused: _Optional[_Mapping[str, str]] = ..., counts: _Optional[_Union[Counts, _Mapping[str, object]]] = ..., peers: _Optional[_Iterable[_Union[PeerState, _Mapping[str, object]]]] = ..., load: _Optional[_Union[_inspect_pb2.NodeLoad, _Mapping[str, object]]] = ..., verdict: _Optional[_Union[_inspect_pb2.ClusterVerdict, _Mapping[str, object]]] = ..., busiest_tenants: _Optional[_Union[_inspect_pb2.BusiestTenants, _Mapping[str, object]]] = ...) -> None: ...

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

class Counts(_message.Message):
    __slots__ = ("cached_answers", "cached_bytes", "cache_asked", "cache_given", "owned", "near", "passed_on", "unanswered", "answered_for_peers", "joined", "left", "engine_losses")
    CACHED_ANSWERS_FIELD_NUMBER: _ClassVar[int]
    CACHED_BYTES_FIELD_NUMBER: _ClassVar[int]
    CACHE_ASKED_FIELD_NUMBER: _ClassVar[int]
    CACHE_GIVEN_FIELD_NUMBER: _ClassVar[int]
    OWNED_FIELD_NUMBER: _ClassVar[int]
    NEAR_FIELD_NUMBER: _ClassVar[int]
    PASSED_ON_FIELD_NUMBER: _ClassVar[int]
    UNANSWERED_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_FOR_PEERS_FIELD_NUMBER: _ClassVar[int]
    JOINED_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    ENGINE_LOSSES_FIELD_NUMBER: _ClassVar[int]
    cached_answers: int
    cached_bytes: int
    cache_asked: int
    cache_given: int
    owned: int
    near: int
    passed_on: int
    unanswered: int
    answered_for_peers: int
    joined: int
    left: int
    engine_losses: int
    def __init__(self, cached_answers: _Optional[int] = ..., cached_bytes: _Optional[int] = ..., cache_asked: _Optional[int] = ..., cache_given: _Optional[int] = ..., owned: _Optional[int] = ..., near: _Optional[int] = ..., passed_on: _Optional[int] = ..., unanswered: _Optional[int] = ..., answered_for_peers: _Optional[int] = ..., joined: _Optional[int] = ..., left: _Optional[int] = ..., engine_losses: _Optional[int] = ...) -> None: ...

class PeerState(_message.Message):
    __slots__ = ("address", "is_connected", "breaker", "in_flight", "asked", "answered", "failed", "protocol", "trouble")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    IS_CONNECTED_FIELD_NUMBER: _ClassVar[int]
    BREAKER_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    ASKED_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    address: str
    is_connected: bool
    breaker: str
    in_flight: int
    asked: int
    answered: int
    failed: int
    protocol: int
    trouble: str
    def __init__(self, address: _Optional[str] = ..., is_connected: _Optional[bool] = ..., breaker: _Optional[str] = ..., in_flight: _Optional[int] = ..., asked: _Optional[int] = ..., answered: _Optional[int] = ..., failed: _Optional[int] = ..., protocol: _Optional[int] = ..., trouble: _Optional[str] = ...) -> None: ...

class Silence(_message.Message):
    __slots__ = ("address", "reason", "zone")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    address: str
    reason: str
    zone: str
    def __init__(self, address: _Optional[str] = ..., reason: _Optional[str] = ..., zone: _Optional[str] = ...) -> None: ...

class LeaveRequest(_message.Message):
    __slots__ = ("all_tenants",)
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    all_tenants: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, all_tenants: _Optional[_Iterable[str]] = ...) -> None: ...

class LeaveResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class OwnerRequest(_message.Message):
    __slots__ = ("tenant", "schema_version", "question")
    TENANT_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    tenant: str
    schema_version: str
    question: Question
    def __init__(self, tenant: _Optional[str] = ..., schema_version: _Optional[str] = ..., question: _Optional[_Union[Question, _Mapping[str, object]]] = ...) -> None: ...

class OwnerResponse(_message.Message):
    __slots__ = ("schema_version", "owners", "error")
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    OWNERS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    schema_version: str
    owners: _containers.RepeatedCompositeFieldContainer[MemberPlace]
    error: Error
    def __init__(self, schema_version: _Optional[str] = ..., owners: _Optional[_Iterable[_Union[MemberPlace, _Mapping[str, object]]]] = ..., error: _Optional[_Union[Error, _Mapping[str, object]]] = ...) -> None: ...

class DrainRequest(_message.Message):
    __slots__ = ("address", "force")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    address: str
    force: bool
    def __init__(self, address: _Optional[str] = ..., force: _Optional[bool] = ...) -> None: ...

class DrainResponse(_message.Message):
    __slots__ = ("error", "was_unreachable")
    ERROR_FIELD_NUMBER: _ClassVar[int]
    WAS_UNREACHABLE_FIELD_NUMBER: _ClassVar[int]
    error: Error
    was_unreachable: bool
    def __init__(self, error: _Optional[_Union[Error, _Mapping[str, object]]] = ..., was_unreachable: _Optional[bool] = ...) -> None: ...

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
