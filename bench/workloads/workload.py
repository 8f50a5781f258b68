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

_BATCH = 1_000


class OperationSource(Protocol):
    """Generates the operations of a workload. It can be pickled, and generates the same wherever it is."""

    def warm_up(self) -> Iterator[Operation]:
        """What to send once before each measurement, so that its answers are cached."""

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """What one of several processes sends. It ends if it must not repeat itself and has nothing new."""

    def sample(self) -> Iterator[Operation]:
        """Some operations without side effects, to which all systems must give the same answers."""


@dataclass(frozen=True, slots=True)
class Workload:
    """Operations over a dataset. Name and parameters identify it.

    items: how many tuples or checks each operation has. rate_per_s: for an open loop; None for a closed one with this
    number of callers. requests: the length of a measurement, if all systems must get the same requests; else it is a
    duration. uses_h2load: h2load sends the first operation of ``warm_up``, again and again. supply: the number of
    operations, if a fast system could use them up. index_share: the part of the dataset that fits into a node's index.
    measures_loading: the loading of the index is measured instead of the operations. has_times: relationships end.
    callers_per_node: there are so many callers for each node instead. nodes: only systems of this size run it.
    cached_answers: how many fit into a node's cache. beside: what four more callers send meanwhile, unmeasured.
    alternates: it takes turns with its neighbours of the same name and dataset, whose nodes have the same limits.
    neighbour: what another tenant does meanwhile. is_import: ``ringward import`` writes the first ``items`` tuples.
    has_preconditions: its writes are conditional.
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

    @property
    def offered(self) -> float:
        """The load as a multiple of the system's capacity, for all tenants together; 0 if it is not given that way."""
        return float(self.parameters.get("offered", 0)) + float(self.parameters.get("quiet", 0))

    @property
    def needs(self) -> frozenset[Feature]:
        """The workload is skipped on systems that lack one of these."""
        needed: dict[Feature, bool] = {
            "permify-api": self.style is not None
            or isinstance(self.dataset, TenantDataset)
            or self.neighbour == "delete",
            "rest": self.style is not None and self.style.transport == "http",
            "authzen": self.style is not None and self.style.is_authzen,
            "restart": self.index_share is not None or self.measures_loading or self.cached_answers is not None,
            "index": self.measures_loading or self.beside is not None,
            "times": self.has_times,
            "changes": self.has_preconditions or self.is_import,
        }
        return frozenset(feature for feature, is_needed in needed.items() if is_needed)

    def __str__(self) -> str:
        return " ".join((self.name, *(f"{name}={value}" for name, value in self.parameters.items())))


@dataclass(frozen=True, slots=True)
class Repeats:
    """The first ``count`` operations of a source, again and again. The first ``warmed`` are sent beforehand."""

    source: OperationSource
    count: int
    popularity: Popularity
    warmed: int

    def warm_up(self) -> Iterator[Operation]:
        """The most popular operations."""
        return islice(self.source.operations(0, 1), self.warmed)

    def operations(self, process: int, processes: int) -> Iterator[Operation]:  # noqa: ARG002
        """Endless."""
        repeated = list(islice(self.source.operations(0, 1), self.count))
        return map(repeated.__getitem__, pick(len(repeated), self.popularity, random.Random(process)))

    def sample(self) -> Iterator[Operation]:
        """That of the source."""
        return self.source.sample()


def pick(count: int, popularity: Popularity, chance: random.Random) -> Iterator[int]:
    """Endless random numbers below count: all equally often, or number n with a weight of 1 / (n + 1) (Zipf's law)."""
    weights = [1.0 if popularity == "uniform" else 1 / rank for rank in range(1, count + 1)]
    cumulative = list(accumulate(weights))
    while True:
        yield from chance.choices(range(count), cum_weights=cumulative, k=_BATCH)
