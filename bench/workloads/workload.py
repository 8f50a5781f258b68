"""Defines what a workload is: data, operations, and how they are sent."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import accumulate, islice
from typing import Literal, Protocol

from ringward.bench.operations import Dataset, Feature, Operation, RequestStyle, TenantDataset
from ringward.bench.results import Parameter

Popularity = Literal["uniform", "zipf"]

_BATCH = 1_000  # random numbers that ``pick`` draws at once


class OperationSource(Protocol):
    """Generates the operations of a workload.

    It can be pickled, and generates the same operations in any process.
    """

    def warm_up(self) -> Iterator[Operation]:
        """Yield the operations to send once before each measurement, so that their answers are cached."""

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield the operations for one of several processes.

        A source that must not repeat itself ends when it has nothing new.
        """

    def sample(self) -> Iterator[Operation]:
        """Yield some operations without side effects, to compare the systems' answers before any is measured."""


@dataclass(frozen=True, slots=True)
class Workload:
    """Operations over a dataset, identified by name and parameters.

    Attributes:
        items: The number of tuples or checks in each operation.
        rate_per_s: The rate of an open loop; None for a closed loop.
        callers: The number of callers of a closed loop.
        requests: The number of requests in a sample, if all systems must get the same ones. Otherwise a sample lasts
            for a fixed time.
        uses_h2load: Whether h2load generates the load, by repeating the first operation of ``warm_up``.
        supply: The number of available operations, if a fast system could use them up.
        index_share: The share of the dataset that fits into a node's index.
        measures_loading: Whether to measure the loading of the index instead of the operations.
        has_times: Whether the workload needs relationships that can expire.
        callers_per_node: If not 0, this many callers for each node replace ``callers``.
        nodes: If set, only systems with this many nodes run the workload.
        cached_answers: The number of answers that fit into a node's cache.
        beside: Operations that four additional callers send meanwhile, unmeasured.
        alternates: Whether it takes turns with adjacent workloads of the same name and dataset. They must all set the
            same limits for the nodes.
        neighbour: What another tenant does meanwhile.
        is_import: Whether the system's own import writes the first ``items`` tuples, instead of a load generator.
            Each sample then starts the system anew, over a new database server.
        has_preconditions: Whether its writes are conditional.
        counts_round_trips: Whether to count also how many round trips to a distant database a write waits for.
    """

    name: str
    parameters: Mapping[str, Parameter]
    dataset: Dataset
    source: OperationSource
    items: int = 1
    rate_per_s: float | None = None
    callers: int = 32
    requests: int | None = None
    uses_h2load: bool = False
    supply: int | None = None
    style: RequestStyle | None = None
    index_share: float | None = None
    measures_loading: bool = False
    has_times: bool = False
    callers_per_node: int = 0
    nodes: int | None = None
    cached_answers: int | None = None
    beside: OperationSource | None = None
    alternates: bool = False
    neighbour: Literal["quiet", "flood", "delete"] | None = None
    is_import: bool = False
    has_preconditions: bool = False
    counts_round_trips: bool = False

    @property
    def offered(self) -> float:
        """The load as a multiple of the system's capacity, for all tenants together; 0 if it is not given that way."""
        return float(self.parameters.get("offered", 0)) + float(self.parameters.get("quiet", 0))

    @property
    def has_rate_search(self) -> bool:
        """Whether ``--p99`` applies: our own load generator sends it, and it has no rate of its own."""
        return self.rate_per_s is None and not self.uses_h2load and not self.measures_loading

    @property
    def needs(self) -> frozenset[Feature]:
        """The features that a system must have to run the workload."""
        needed: dict[Feature, bool] = {
            "permify-api": self.style is not None
            or isinstance(self.dataset, TenantDataset)
            or self.neighbour == "delete",
            "rest": self.style is not None and self.style.transport == "http",
            "authzen": self.style is not None and self.style.is_authzen,
            "restart": self.index_share is not None or self.measures_loading or self.cached_answers is not None,
            "index": self.measures_loading or self.beside is not None,
            "times": self.has_times,
            "changes": self.has_preconditions,
            "import": self.is_import,
        }
        return frozenset(feature for feature, is_needed in needed.items() if is_needed)

    def __str__(self) -> str:
        return " ".join((self.name, *(f"{name}={value}" for name, value in self.parameters.items())))


@dataclass(frozen=True, slots=True)
class Repeats:
    """The first ``count`` operations of a source, repeated at random.

    Attributes:
        warmed: How many of them are sent beforehand, so that their answers are cached.
    """

    source: OperationSource
    count: int
    popularity: Popularity
    warmed: int

    def warm_up(self) -> Iterator[Operation]:
        """Yield the first ``warmed`` operations, which are the most popular under Zipf's law."""
        return islice(self.source.operations(0, 1), self.warmed)

    def operations(self, process: int, processes: int) -> Iterator[Operation]:  # noqa: ARG002
        """Yield the operations by their popularity, without end."""
        repeated = list(islice(self.source.operations(0, 1), self.count))
        return map(repeated.__getitem__, pick(len(repeated), self.popularity, random.Random(process)))

    def sample(self) -> Iterator[Operation]:
        """Yield the sample of the source."""
        return self.source.sample()


def pick(count: int, popularity: Popularity, rng: random.Random) -> Iterator[int]:
    """Yield random numbers below ``count`` without end: uniformly, or n with the weight 1 / (n + 1) (Zipf's law)."""
    weights = [1.0 if popularity == "uniform" else 1 / rank for rank in range(1, count + 1)]
    cumulative = list(accumulate(weights))
    while True:
        yield from rng.choices(range(count), cum_weights=cumulative, k=_BATCH)
