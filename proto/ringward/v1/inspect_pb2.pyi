from ringward.proto.base.v1 import base_pb2 as _base_pb2
from ringward.proto.ringward.v1 import lease_pb2 as _lease_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DescribeClusterRequest(_message.Message):
    __slots__ = ("tenant_search", "with_details")
    TENANT_SEARCH_FIELD_NUMBER: _ClassVar[int]
    WITH_DETAILS_FIELD_NUMBER: _ClassVar[int]
    tenant_search: str
    with_details: bool
    def __init__(self, tenant_search: _Optional[str] = ..., with_details: _Optional[bool] = ...) -> None: ...

class DescribeClusterResponse(_message.Message):
    __slots__ = ("nodes", "distributed", "zonal", "decision_sink", "verdict", "busiest_tenants")
    NODES_FIELD_NUMBER: _ClassVar[int]
    DISTRIBUTED_FIELD_NUMBER: _ClassVar[int]
    ZONAL_FIELD_NUMBER: _ClassVar[int]
    DECISION_SINK_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    BUSIEST_TENANTS_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[ClusterNode]
    distributed: bool
    zonal: bool
    decision_sink: str
    verdict: ClusterVerdict
    busiest_tenants: BusiestTenants
    def __init__(self, nodes: _Optional[_Iterable[_Union[ClusterNode, _Mapping[str, object]]]] = ..., distributed: _Optional[bool] = ..., zonal: _Optional[bool] = ..., decision_sink: _Optional[str] = ..., verdict: _Optional[_Union[ClusterVerdict, _Mapping[str, object]]] = ..., busiest_tenants: _Optional[_Union[BusiestTenants, _Mapping[str, object]]] = ...) -> None: ...

class ClusterVerdict(_message.Message):
    __slots__ = ("state", "findings")
    STATE_FIELD_NUMBER: _ClassVar[int]
    FINDINGS_FIELD_NUMBER: _ClassVar[int]
    state: str
    findings: _containers.RepeatedCompositeFieldContainer[ClusterFinding]
    def __init__(self, state: _Optional[str] = ..., findings: _Optional[_Iterable[_Union[ClusterFinding, _Mapping[str, object]]]] = ...) -> None: ...

class ClusterFinding(_message.Message):
    __slots__ = ("severity", "kind", "text", "cause", "advice", "nodes")
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    ADVICE_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    severity: str
    kind: str
    text: str
    cause: str
    advice: str
    nodes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, severity: _Optional[str] = ..., kind: _Optional[str] = ..., text: _Optional[str] = ..., cause: _Optional[str] = ..., advice: _Optional[str] = ..., nodes: _Optional[_Iterable[str]] = ...) -> None: ...

class BusiestTenants(_message.Message):
    __slots__ = ("tenants", "partial", "length_s")
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    LENGTH_S_FIELD_NUMBER: _ClassVar[int]
    tenants: _containers.RepeatedCompositeFieldContainer[TenantCalls]
    partial: bool
    length_s: float
    def __init__(self, tenants: _Optional[_Iterable[_Union[TenantCalls, _Mapping[str, object]]]] = ..., partial: _Optional[bool] = ..., length_s: _Optional[float] = ...) -> None: ...

class TenantCalls(_message.Message):
    __slots__ = ("tenant_id", "calls", "errors", "time_s")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    TIME_S_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    calls: int
    errors: int
    time_s: float
    def __init__(self, tenant_id: _Optional[str] = ..., calls: _Optional[int] = ..., errors: _Optional[int] = ..., time_s: _Optional[float] = ...) -> None: ...

class ClusterNode(_message.Message):
    __slots__ = ("address", "zone", "release", "share", "state", "problem", "load", "absence", "details")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    ABSENCE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    address: str
    zone: str
    release: str
    share: float
    state: str
    problem: str
    load: NodeLoad
    absence: str
    details: NodeDetails
    def __init__(self, address: _Optional[str] = ..., zone: _Optional[str] = ..., release: _Optional[str] = ..., share: _Optional[float] = ..., state: _Optional[str] = ..., problem: _Optional[str] = ..., load: _Optional[_Union[NodeLoad, _Mapping[str, object]]] = ..., absence: _Optional[str] = ..., details: _Optional[_Union[NodeDetails, _Mapping[str, object]]] = ...) -> None: ...

class NodeDetails(_message.Message):
    __slots__ = ("weight", "members", "refused", "counters", "peers")
    class RefusedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    COUNTERS_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    weight: int
    members: _containers.RepeatedScalarFieldContainer[str]
    refused: _containers.ScalarMap[str, str]
    counters: NodeCounters
    peers: _containers.RepeatedCompositeFieldContainer[PeerConnection]
    def __init__(self, weight: _Optional[int] = ..., members: _Optional[_Iterable[str]] = ..., refused: _Optional[_Mapping[str, str]] = ..., counters: _Optional[_Union[NodeCounters, _Mapping[str, object]]] = ..., peers: _Optional[_Iterable[_Union[PeerConnection, _Mapping[str, object]]]] = ...) -> None: ...

class NodeCounters(_message.Message):
    __slots__ = ("cached_answers", "cached_bytes", "cache_lookups", "cache_hits", "owned", "near", "passed_on", "unanswered", "answered_for_peers", "joined", "left", "engine_losses")
    CACHED_ANSWERS_FIELD_NUMBER: _ClassVar[int]
    CACHED_BYTES_FIELD_NUMBER: _ClassVar[int]
    CACHE_LOOKUPS_FIELD_NUMBER: _ClassVar[int]
    CACHE_HITS_FIELD_NUMBER: _ClassVar[int]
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
    cache_lookups: int
    cache_hits: int
    owned: int
    near: int
    passed_on: int
    unanswered: int
    answered_for_peers: int
    joined: int
    left: int
    engine_losses: int
    def __init__(self, cached_answers: _Optional[int] = ..., cached_bytes: _Optional[int] = ..., cache_lookups: _Optional[int] = ..., cache_hits: _Optional[int] = ..., owned: _Optional[int] = ..., near: _Optional[int] = ..., passed_on: _Optional[int] = ..., unanswered: _Optional[int] = ..., answered_for_peers: _Optional[int] = ..., joined: _Optional[int] = ..., left: _Optional[int] = ..., engine_losses: _Optional[int] = ...) -> None: ...

class PeerConnection(_message.Message):
    __slots__ = ("address", "is_connected", "breaker", "in_flight", "asked", "answered", "failed", "protocol", "trouble", "given_up")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    IS_CONNECTED_FIELD_NUMBER: _ClassVar[int]
    BREAKER_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    ASKED_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    GIVEN_UP_FIELD_NUMBER: _ClassVar[int]
    address: str
    is_connected: bool
    breaker: str
    in_flight: int
    asked: int
    answered: int
    failed: int
    protocol: int
    trouble: str
    given_up: int
    def __init__(self, address: _Optional[str] = ..., is_connected: _Optional[bool] = ..., breaker: _Optional[str] = ..., in_flight: _Optional[int] = ..., asked: _Optional[int] = ..., answered: _Optional[int] = ..., failed: _Optional[int] = ..., protocol: _Optional[int] = ..., trouble: _Optional[str] = ..., given_up: _Optional[int] = ...) -> None: ...

class NodeLoad(_message.Message):
    __slots__ = ("health", "uptime_s", "bounds_s", "calls", "cache_lookups", "cache_hits", "tenants", "tenant_count", "partial_tenants", "partial_tenant_count", "index_needed_bytes", "index_limit_bytes", "intervals", "memory_limit_bytes", "index_bytes", "busiest_tenants", "latest_calls", "warning", "unacknowledged_commits", "lease", "own_findings", "unfit_preload_count", "max_outage_staleness_s")
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    UPTIME_S_FIELD_NUMBER: _ClassVar[int]
    BOUNDS_S_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    CACHE_LOOKUPS_FIELD_NUMBER: _ClassVar[int]
    CACHE_HITS_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    TENANT_COUNT_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_TENANT_COUNT_FIELD_NUMBER: _ClassVar[int]
    INDEX_NEEDED_BYTES_FIELD_NUMBER: _ClassVar[int]
    INDEX_LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    INDEX_BYTES_FIELD_NUMBER: _ClassVar[int]
    BUSIEST_TENANTS_FIELD_NUMBER: _ClassVar[int]
    LATEST_CALLS_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    UNACKNOWLEDGED_COMMITS_FIELD_NUMBER: _ClassVar[int]
    LEASE_FIELD_NUMBER: _ClassVar[int]
    OWN_FINDINGS_FIELD_NUMBER: _ClassVar[int]
    UNFIT_PRELOAD_COUNT_FIELD_NUMBER: _ClassVar[int]
    MAX_OUTAGE_STALENESS_S_FIELD_NUMBER: _ClassVar[int]
    health: str
    uptime_s: float
    bounds_s: _containers.RepeatedScalarFieldContainer[float]
    calls: _containers.RepeatedScalarFieldContainer[int]
    cache_lookups: int
    cache_hits: int
    tenants: _containers.RepeatedCompositeFieldContainer[TenantInMemory]
    tenant_count: int
    partial_tenants: _containers.RepeatedCompositeFieldContainer[PartialTenant]
    partial_tenant_count: int
    index_needed_bytes: int
    index_limit_bytes: int
    intervals: _containers.RepeatedCompositeFieldContainer[LoadInterval]
    memory_limit_bytes: int
    index_bytes: int
    busiest_tenants: BusiestTenants
    latest_calls: _containers.RepeatedCompositeFieldContainer[LatestCall]
    warning: str
    unacknowledged_commits: int
    lease: NodeLease
    own_findings: OwnFindings
    unfit_preload_count: int
    max_outage_staleness_s: float
    def __init__(self, health: _Optional[str] = ..., uptime_s: _Optional[float] = ..., bounds_s: _Optional[_Iterable[float]] = ..., calls: _Optional[_Iterable[int]] = ..., cache_lookups: _Optional[int] = ..., cache_hits: _Optional[int] = ..., tenants: _Optional[_Iterable[_Union[TenantInMemory, _Mapping[str, object]]]] = ..., tenant_count: _Optional[int] = ..., partial_tenants: _Optional[_Iterable[_Union[PartialTenant, _Mapping[str, object]]]] = ..., partial_tenant_count: _Optional[int] = ..., index_needed_bytes: _Optional[int] = ..., index_limit_bytes: _Optional[int] = ..., intervals: _Optional[_Iterable[_Union[LoadInterval, _Mapping[str, object]]]] = ..., memory_limit_bytes: _Optional[int] = ..., index_bytes: _Optional[int] = ..., busiest_tenants: _Optional[_Union[BusiestTenants, _Mapping[str, object]]] = ..., latest_calls: _Optional[_Iterable[_Union[LatestCall, _Mapping[str, object]]]] = ..., warning: _Optional[str] = ..., unacknowledged_commits: _Optional[int] = ..., lease: _Optional[_Union[NodeLease, _Mapping[str, object]]] = ..., own_findings: _Optional[_Union[OwnFindings, _Mapping[str, object]]] = ..., unfit_preload_count: _Optional[int] = ..., max_outage_staleness_s: _Optional[float] = ...) -> None: ...

class OwnFindings(_message.Message):
    __slots__ = ("findings",)
    FINDINGS_FIELD_NUMBER: _ClassVar[int]
    findings: _containers.RepeatedCompositeFieldContainer[ClusterFinding]
    def __init__(self, findings: _Optional[_Iterable[_Union[ClusterFinding, _Mapping[str, object]]]] = ...) -> None: ...

class NodeLease(_message.Message):
    __slots__ = ("stored", "needed_ms")
    STORED_FIELD_NUMBER: _ClassVar[int]
    NEEDED_MS_FIELD_NUMBER: _ClassVar[int]
    stored: _lease_pb2.StoredLease
    needed_ms: int
    def __init__(self, stored: _Optional[_Union[_lease_pb2.StoredLease, _Mapping[str, object]]] = ..., needed_ms: _Optional[int] = ...) -> None: ...

class LatestCall(_message.Message):
    __slots__ = ("kind", "outcome", "age_s", "cause")
    KIND_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    AGE_S_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    outcome: str
    age_s: float
    cause: str
    def __init__(self, kind: _Optional[str] = ..., outcome: _Optional[str] = ..., age_s: _Optional[float] = ..., cause: _Optional[str] = ...) -> None: ...

class LoadInterval(_message.Message):
    __slots__ = ("length_s", "calls", "checks", "errors", "refusals", "forwarded", "unanswered", "answered_for_peers", "cache_lookups", "cache_hits", "cpu_s", "memory_bytes", "outcomes", "slow_invalid_calls", "unanswered_rushed", "lease_calls", "lease_waits", "rejected_writes", "saturated_s", "cpu_wait_s", "database_wait_s")
    class ErrorsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class RefusalsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class OutcomesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: CallOutcomes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[CallOutcomes, _Mapping[str, object]]] = ...) -> None: ...
    LENGTH_S_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    CHECKS_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    REFUSALS_FIELD_NUMBER: _ClassVar[int]
    FORWARDED_FIELD_NUMBER: _ClassVar[int]
    UNANSWERED_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_FOR_PEERS_FIELD_NUMBER: _ClassVar[int]
    CACHE_LOOKUPS_FIELD_NUMBER: _ClassVar[int]
    CACHE_HITS_FIELD_NUMBER: _ClassVar[int]
    CPU_S_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    SLOW_INVALID_CALLS_FIELD_NUMBER: _ClassVar[int]
    UNANSWERED_RUSHED_FIELD_NUMBER: _ClassVar[int]
    LEASE_CALLS_FIELD_NUMBER: _ClassVar[int]
    LEASE_WAITS_FIELD_NUMBER: _ClassVar[int]
    REJECTED_WRITES_FIELD_NUMBER: _ClassVar[int]
    SATURATED_S_FIELD_NUMBER: _ClassVar[int]
    CPU_WAIT_S_FIELD_NUMBER: _ClassVar[int]
    DATABASE_WAIT_S_FIELD_NUMBER: _ClassVar[int]
    length_s: float
    calls: _containers.RepeatedScalarFieldContainer[int]
    checks: int
    errors: _containers.ScalarMap[str, int]
    refusals: _containers.ScalarMap[str, int]
    forwarded: int
    unanswered: int
    answered_for_peers: int
    cache_lookups: int
    cache_hits: int
    cpu_s: float
    memory_bytes: int
    outcomes: _containers.MessageMap[str, CallOutcomes]
    slow_invalid_calls: int
    unanswered_rushed: int
    lease_calls: int
    lease_waits: int
    rejected_writes: int
    saturated_s: float
    cpu_wait_s: float
    database_wait_s: float
    def __init__(self, length_s: _Optional[float] = ..., calls: _Optional[_Iterable[int]] = ..., checks: _Optional[int] = ..., errors: _Optional[_Mapping[str, int]] = ..., refusals: _Optional[_Mapping[str, int]] = ..., forwarded: _Optional[int] = ..., unanswered: _Optional[int] = ..., answered_for_peers: _Optional[int] = ..., cache_lookups: _Optional[int] = ..., cache_hits: _Optional[int] = ..., cpu_s: _Optional[float] = ..., memory_bytes: _Optional[int] = ..., outcomes: _Optional[_Mapping[str, CallOutcomes]] = ..., slow_invalid_calls: _Optional[int] = ..., unanswered_rushed: _Optional[int] = ..., lease_calls: _Optional[int] = ..., lease_waits: _Optional[int] = ..., rejected_writes: _Optional[int] = ..., saturated_s: _Optional[float] = ..., cpu_wait_s: _Optional[float] = ..., database_wait_s: _Optional[float] = ...) -> None: ...

class CallOutcomes(_message.Message):
    __slots__ = ("ok", "failed", "refused", "invalid")
    OK_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    INVALID_FIELD_NUMBER: _ClassVar[int]
    ok: int
    failed: int
    refused: int
    invalid: int
    def __init__(self, ok: _Optional[int] = ..., failed: _Optional[int] = ..., refused: _Optional[int] = ..., invalid: _Optional[int] = ...) -> None: ...

class FindOwnerRequest(_message.Message):
    __slots__ = ("tenant_id", "entity", "permission", "subject", "schema_version")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    entity: _base_pb2.Entity
    permission: str
    subject: _base_pb2.Subject
    schema_version: str
    def __init__(self, tenant_id: _Optional[str] = ..., entity: _Optional[_Union[_base_pb2.Entity, _Mapping[str, object]]] = ..., permission: _Optional[str] = ..., subject: _Optional[_Union[_base_pb2.Subject, _Mapping[str, object]]] = ..., schema_version: _Optional[str] = ...) -> None: ...

class FindOwnerResponse(_message.Message):
    __slots__ = ("owners", "schema_version")
    OWNERS_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    owners: _containers.RepeatedCompositeFieldContainer[CheckOwner]
    schema_version: str
    def __init__(self, owners: _Optional[_Iterable[_Union[CheckOwner, _Mapping[str, object]]]] = ..., schema_version: _Optional[str] = ...) -> None: ...

class CheckOwner(_message.Message):
    __slots__ = ("address", "zone")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    address: str
    zone: str
    def __init__(self, address: _Optional[str] = ..., zone: _Optional[str] = ...) -> None: ...

class TenantInMemory(_message.Message):
    __slots__ = ("tenant_id", "relationships", "size_bytes", "loading")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    RELATIONSHIPS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    LOADING_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    relationships: int
    size_bytes: int
    loading: bool
    def __init__(self, tenant_id: _Optional[str] = ..., relationships: _Optional[int] = ..., size_bytes: _Optional[int] = ..., loading: _Optional[bool] = ...) -> None: ...

class PartialTenant(_message.Message):
    __slots__ = ("tenant_id", "types", "type_count", "missing_bytes")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    TYPE_COUNT_FIELD_NUMBER: _ClassVar[int]
    MISSING_BYTES_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    types: _containers.RepeatedCompositeFieldContainer[EntityTypeInIndex]
    type_count: int
    missing_bytes: int
    def __init__(self, tenant_id: _Optional[str] = ..., types: _Optional[_Iterable[_Union[EntityTypeInIndex, _Mapping[str, object]]]] = ..., type_count: _Optional[int] = ..., missing_bytes: _Optional[int] = ...) -> None: ...

class EntityTypeInIndex(_message.Message):
    __slots__ = ("name", "state", "rows", "size_bytes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: str
    rows: int
    size_bytes: int
    def __init__(self, name: _Optional[str] = ..., state: _Optional[str] = ..., rows: _Optional[int] = ..., size_bytes: _Optional[int] = ...) -> None: ...

class ValidateSchemaRequest(_message.Message):
    __slots__ = ("tenant_id", "schema", "find_orphans")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    FIND_ORPHANS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    schema: str
    find_orphans: bool
    def __init__(self, tenant_id: _Optional[str] = ..., schema: _Optional[str] = ..., find_orphans: _Optional[bool] = ...) -> None: ...

class ValidateSchemaResponse(_message.Message):
    __slots__ = ("fault", "warnings", "orphans", "truncated", "revived", "faults", "bans", "possible_bans")
    FAULT_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    ORPHANS_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    REVIVED_FIELD_NUMBER: _ClassVar[int]
    FAULTS_FIELD_NUMBER: _ClassVar[int]
    BANS_FIELD_NUMBER: _ClassVar[int]
    POSSIBLE_BANS_FIELD_NUMBER: _ClassVar[int]
    fault: SchemaFault
    warnings: _containers.RepeatedScalarFieldContainer[str]
    orphans: _containers.RepeatedCompositeFieldContainer[OrphanedRows]
    truncated: bool
    revived: _containers.RepeatedCompositeFieldContainer[OrphanedRows]
    faults: _containers.RepeatedCompositeFieldContainer[SchemaFault]
    bans: _containers.RepeatedScalarFieldContainer[str]
    possible_bans: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, fault: _Optional[_Union[SchemaFault, _Mapping[str, object]]] = ..., warnings: _Optional[_Iterable[str]] = ..., orphans: _Optional[_Iterable[_Union[OrphanedRows, _Mapping[str, object]]]] = ..., truncated: _Optional[bool] = ..., revived: _Optional[_Iterable[_Union[OrphanedRows, _Mapping[str, object]]]] = ..., faults: _Optional[_Iterable[_Union[SchemaFault, _Mapping[str, object]]]] = ..., bans: _Optional[_Iterable[str]] = ..., possible_bans: _Optional[_Iterable[str]] = ...) -> None: ...

class OrphanedRows(_message.Message):
    __slots__ = ("pattern", "count", "pending", "truncated", "examples")
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    pattern: str
    count: int
    pending: int
    truncated: bool
    examples: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, pattern: _Optional[str] = ..., count: _Optional[int] = ..., pending: _Optional[int] = ..., truncated: _Optional[bool] = ..., examples: _Optional[_Iterable[str]] = ...) -> None: ...

class SchemaFault(_message.Message):
    __slots__ = ("line", "column", "message", "hint")
    LINE_FIELD_NUMBER: _ClassVar[int]
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    HINT_FIELD_NUMBER: _ClassVar[int]
    line: int
    column: int
    message: str
    hint: str
    def __init__(self, line: _Optional[int] = ..., column: _Optional[int] = ..., message: _Optional[str] = ..., hint: _Optional[str] = ...) -> None: ...

class ListIdsRequest(_message.Message):
    __slots__ = ("tenant_id", "type", "prefix", "page_size", "continuous_token")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    type: str
    prefix: str
    page_size: int
    continuous_token: str
    def __init__(self, tenant_id: _Optional[str] = ..., type: _Optional[str] = ..., prefix: _Optional[str] = ..., page_size: _Optional[int] = ..., continuous_token: _Optional[str] = ...) -> None: ...

class ListIdsResponse(_message.Message):
    __slots__ = ("ids", "continuous_token")
    IDS_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    continuous_token: str
    def __init__(self, ids: _Optional[_Iterable[str]] = ..., continuous_token: _Optional[str] = ...) -> None: ...
