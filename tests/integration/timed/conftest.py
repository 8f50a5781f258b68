"""Stores whose clock the test sets."""

import pytest

from tests.support.database_clock import clock_of


def pytest_generate_tests(metafunc):
    """A quick run leaves PostgreSQL to the tests of the stores and of filters."""
    is_chosen = any("clock" in each.args[0] for each in metafunc.definition.iter_markers("parametrize"))
    if "clock" in metafunc.fixturenames and not is_chosen:
        is_quick = metafunc.definition.path.name in ("test_stores.py", "test_filters.py")
        postgres = pytest.param("postgres", marks=() if is_quick else pytest.mark.slow)
        metafunc.parametrize("clock", ["sqlite", postgres], indirect=True)


@pytest.fixture
def clock(request, databases):
    with clock_of(request.param, databases) as made:
        yield made


@pytest.fixture
async def store(clock):
    opened = await clock.open_store()
    yield opened
    await opened.close()
