"""A filter may name what only an old schema version declares, and finding that version costs little."""

from unittest.mock import Mock

import pytest

from ringward.api import atomic_change
from ringward.api.atomic_change import ensure_can_match
from ringward.model.errors import NotFound
from ringward.schema.compiler import compile_schema
from ringward.storage.reads import AttributeFilter, TupleFilter
from ringward.storage.sqlite import SqliteStorage

SCHEMA = """
entity user {{}}
entity team {{ relation reviewer @user\n attribute draft boolean }}
entity doc {{
    {}
    relation viewer @user
    permission feature_{} = viewer
}}
"""
FORMER = ("relation reviewer @team#reviewer", "relation reviewer @user\n attribute draft boolean")


@pytest.fixture
async def verify(monkeypatch):
    """Returns how many of 60 versions it has compiled to accept a filter."""
    store = await SqliteStorage.open(None)
    for number in range(60):
        latest = SCHEMA.format(FORMER[number] if number < len(FORMER) else "// relation reviewer @user", number)
        await store.schemas.write("t1", latest)
    compiler = Mock(wraps=compile_schema)
    monkeypatch.setattr(atomic_change, "compile_schema", compiler)

    async def verify(where):
        await ensure_can_match(store.schemas, "t1", compile_schema(latest), [where])

    verify.compiler = compiler
    yield verify
    await store.close()


@pytest.mark.parametrize(
    ("where", "compiled"),
    [
        (TupleFilter("doc", relation="reviewer"), 1),
        (TupleFilter("doc", relation="reviewer", subject_type="team", subject_relation="reviewer"), 2),
        (TupleFilter(subject_type="doc", subject_relation="feature_7"), 1),
        (AttributeFilter("doc", names=["draft"]), 1),
    ],
)
async def test_only_versions_with_other_declarations_are_compiled(verify, where, compiled):
    await verify(where)
    assert verify.compiler.call_count == compiled


@pytest.mark.parametrize("where", [TupleFilter("team", relation="viewer"), TupleFilter("doc", (), "viewer", "team")])
async def test_a_filter_that_no_version_admits_is_refused_without_compiling(verify, where):
    with pytest.raises(NotFound, match="viewer"):
        await verify(where)
    assert not verify.compiler.called
