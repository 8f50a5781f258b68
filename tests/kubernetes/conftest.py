"""One cluster for all tests of this package, and a release for each."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import pytest

from tests.kubernetes.cluster import Cluster, running_cluster
from tests.kubernetes.release import Release

_NUMBERS = itertools.count()


@pytest.fixture(scope="package")
def cluster() -> Iterator[Cluster]:
    with running_cluster() as running:
        yield running


@pytest.fixture
def release(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Release]:
    """An indirect parameter names its namespace."""
    made = Release(cluster, getattr(request, "param", f"test{next(_NUMBERS)}"))
    failures = request.session.testsfailed
    yield made
    if request.session.testsfailed > failures:
        print(made.describe())  # noqa: T201 - pytest shows it with the failure
    made.remove()
