"""Tests of views and guards take long on PostgreSQL, so CI runs them on SQLite alone."""

import pytest

_OF_VIEWS = ("test_endpoints", "test_frozen", "test_guards", "test_leaks", "test_unguarded", "test_views")


def pytest_itemcollected(item):
    is_on_postgres = hasattr(item, "callspec") and item.callspec.params.get("application_uri") == "postgres"
    if is_on_postgres and item.path.stem in _OF_VIEWS:
        item.add_marker(pytest.mark.extended)
