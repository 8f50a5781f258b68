"""Defines the operations that workloads consist of, and the interface through which systems run them.

Workloads describe operations in Ringward's own terms; the endpoint of each system encodes them as its requests and
decodes the replies. Operations, workloads and endpoints can be pickled: the processes that generate load receive them.
A dataset may have several tenants. The ``tenant`` of an operation selects one by its number, counted from 0.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, Protocol, runtime_checkable

from ringward.model.attributes import Attribute
from ringward.model.check import NO_CONTEXT, Context, Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

BATCH = 500
"""The number of tuples in each write that loads a dataset."""

NO_SOCKET = "NO_SOCKET"
"""The status of a request for which this machine had no file descriptor or port left."""

type Feature = Literal["permify-api", "rest", "authzen", "restart", "index", "times", "changes", "import"]
"""A capability that only some systems have.

    permify-api  Permify's gRPC API. Systems without it get only plain checks, entity lookups and tuple writes.
    rest         That API over HTTP.
    authzen      AuthZEN evaluations.
    restart      The benchmark can restart the servers with other limits.
    index        The in-memory tenant index.
    times        Relationships that expire.
    changes      Conditional writes.
    import       A way of its own to import many rows.
"""


@dataclass(frozen=True, slots=True)
class RequestStyle:
    """How operations are sent through Permify's API.

    Attributes:
        snapshot: The snap token of checks: none (``head``), that of the tenant's last write during loading
            (``tenant``), or that of the write that created the checked entity (``entity``).
        is_at_snapshot: Whether checks need the data of their token, which Ringward shows only on request.
        has_version: Whether checks name the schema version.
        is_authzen: Whether checks over HTTP are AuthZEN evaluations.
        page_size: If set, a lookup over gRPC reads all its pages in this size, and counts as one request.
        between_pages: Writes to send in rotation: one after a lookup's first page, then one every ten pages.
    """

    transport: Literal["grpc", "http"] = "grpc"
    snapshot: Literal["head", "tenant", "entity"] = "head"
    is_at_snapshot: bool = False
    has_version: bool = False
    is_authzen: bool = False
    page_size: int | None = None
    between_pages: tuple[Write, ...] = ()


@dataclass(frozen=True, slots=True)
class Check:
    """A permission check.

    Attributes:
        expected: The correct result, if the workload knows it.
        depth: The depth of a request of Permify's API; 0 for one that is always enough.
        number: Equal for equal checks, if their repeats are to be counted.
    """

    question: Question
    expected: bool | None = None
    tenant: int = 0
    context: Context = field(default=NO_CONTEXT, hash=False)
    depth: int = 0
    number: int | None = None


@dataclass(frozen=True, slots=True)
class BulkCheck:
    """Several checks in one request.

    Attributes:
        expected: The correct results, if the workload knows them.
    """

    questions: tuple[Question, ...]
    tenant: int = 0
    expected: tuple[bool, ...] | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class SubjectPermission:
    """A check of all permissions of an entity."""

    entity: EntityRef
    subject: SubjectRef
    tenant: int = 0
    context: Context = field(default=NO_CONTEXT, hash=False)


@dataclass(frozen=True, slots=True)
class LookupEntities:
    """A lookup of all entities of a type on which the subject has the permission."""

    entity_type: str
    permission: str
    subject: SubjectRef
    tenant: int = 0
    expected: frozenset[str] | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class LookupSubjects:
    """A lookup of all subjects of a type that have the permission on the entity."""

    entity: EntityRef
    permission: str
    subject_type: str
    tenant: int = 0
    expected: frozenset[str] | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class Write:
    """A write of tuples, some of which may be stored already.

    Attributes:
        in_background: Whether the write only accompanies the measured requests, and is not measured itself.
        creates: The entity with which the application stores the snap token of this write.
        lasts_s: For each tuple, the seconds until it expires.
        deletes: A tuple to delete instead of writing.
        deletes_type: An entity type whose tuples are deleted instead. This needs Permify's API.
        is_conditional: Whether the write fails if the first tuple's entity already has a subject in that relation.
    """

    tuples: tuple[RelationTuple, ...]
    in_background: bool = False
    attributes: tuple[Attribute, ...] = ()
    tenant: int = 0
    creates: EntityRef | None = None
    lasts_s: tuple[int, ...] = ()
    deletes: RelationTuple | None = None
    deletes_type: str = ""
    is_conditional: bool = False


type Operation = Check | BulkCheck | SubjectPermission | LookupEntities | LookupSubjects | Write
type Answer = bool | tuple[bool, ...] | frozenset[str] | None
"""The result of a check or bulk check, the ids or allowed permissions that were found, or None for a write."""

type Reply = Sequence[bytes]
"""The messages of a response: several for a stream, one otherwise."""


class Request(NamedTuple):
    """An encoded operation.

    Attributes:
        method: ``/package.Service/Method`` for gRPC, the path for HTTP.
        timeout_s: The deadline that a gRPC server receives with the request.
        caller: Requests with the same number use the same gRPC connection; consecutive numbers go to different servers.
        headers: Further headers of this request, for gRPC.
    """

    method: str
    body: bytes
    timeout_s: float | None = None
    caller: int | None = None
    headers: tuple[tuple[str, str], ...] = ()


class RequestFailed(Exception):
    """A request failed.

    Args:
        status: The name of the gRPC status, or a name such as ``HTTP_400``.
    """

    def __init__(self, status: str, detail: str) -> None:
        super().__init__(f"{status}: {detail}")
        self.status = status


class BenchConnection(Protocol):
    """One or more open connections to a system, used in turn."""

    async def call(self, request: Request) -> Reply:
        """Send the request and return the whole response, or raise RequestFailed."""


class BenchEndpoint(Protocol):
    """The address of a system and the encoding of its requests, for one loaded dataset.

    Attributes:
        addresses: The ``host:port`` of each server.
        headers: The headers to send with each request.
    """

    @property
    def addresses(self) -> Sequence[str]: ...  # noqa: D102

    @property
    def transport(self) -> Literal["grpc", "http"]: ...  # noqa: D102

    @property
    def headers(self) -> Mapping[str, str]: ...  # noqa: D102

    def connect(self, connections: int) -> AbstractAsyncContextManager[BenchConnection]:
        """Open this many connections to each server."""

    def request(self, operation: Operation) -> Request:
        """Encode an operation."""

    def answer(self, operation: Operation, reply: Reply) -> Answer:
        """Decode the reply to an operation; raise ValueError if it is malformed."""


class Dataset(Protocol):
    """A schema in Ringward's language, and the tuples stored under it.

    Datasets that compare equal have the same tuples.
    """

    @property
    def schema(self) -> str: ...  # noqa: D102

    def tuples(self) -> Iterator[RelationTuple]:
        """Generate the tuples, without duplicates and always in the same order."""

    def __hash__(self) -> int: ...


@runtime_checkable
class TenantDataset(Protocol):
    """A dataset that needs Permify's API: it may have attributes, several tenants, and entities with snap tokens."""

    @property
    def tenants(self) -> int: ...  # noqa: D102

    def writes(self) -> Iterator[Write]:
        """Generate the writes that store all data."""


def is_expected(endpoint: BenchEndpoint, operation: Operation, reply: Reply) -> bool:
    """Return whether the reply can be decoded and does not contradict the expected result."""
    try:
        answer = endpoint.answer(operation, reply)
    except ValueError:
        return False
    return expected_answer(operation) in (None, answer)


def expected_answer(operation: Operation) -> Answer:
    """Return the correct answer to an operation, or None if the workload does not know it."""
    return None if isinstance(operation, SubjectPermission | Write) else operation.expected


def only_message(reply: Reply) -> bytes:
    """Return the single message of a reply; raise ValueError if it has none or several."""
    if len(reply) != 1:
        raise ValueError(f"expected one message, got {len(reply)}")
    return reply[0]
