"""Masks remove a field however it is nested, and nothing that they are said not to affect."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.decision_log.context_mask import apply_masks, mask_affects

PATHS = st.lists(st.sampled_from(["a", "b", "0", "*"]), min_size=1, max_size=3).map(".".join)
VALUES = st.recursive(st.just(1), lambda inner: st.lists(inner) | st.dictionaries(PATHS, inner), max_leaves=6)


@pytest.mark.parametrize(
    ("mask", "data", "kept"),
    [
        ("a.b", {"a.b": 1, "a": {"b": 1, "c": 1}, "a.bc": 1}, {"a": {"c": 1}, "a.bc": 1}),
        ("a", {"a.b": 1, "a[0]": 1, "b": {"a": 1}}, {"b": {"a": 1}}),
        ("a.b.c", {"a.b": {"c": 1}, "a": {"b.c": 1}}, {"a.b": {}, "a": {}}),
        ("a.b", {"a": [{"b": 1, "c": 1}, [{"b": 1}], 1]}, {"a": [{"c": 1}, [{}], 1]}),
        ("a[].b", {"a": [{"b": 1}]}, {"a": [{}]}),
        ("a.0.b", {"a": [{"b": 1}]}, {"a": [{}]}),
        ("a.*", {"a": [1], "a.b": 1, "b": 1}, {"a": [], "b": 1}),
    ],
)
def test_a_mask_covers_dotted_keys_and_lists(mask: str, data: dict[str, Any], kept: dict[str, Any]) -> None:
    assert apply_masks(data, ["other", mask]) == (kept, [mask])


@given(st.dictionaries(PATHS, VALUES, max_size=4), PATHS)
def test_every_changed_value_is_reported_as_affected(data: dict[str, Any], mask: str) -> None:
    def compare(before: Any, after: Any, keys: tuple[str, ...]) -> None:
        assert before == after or mask_affects(mask, keys)
        if isinstance(before, dict):
            for key, value in before.items():
                compare(value, (after or {}).get(key), (*keys, key))

    compare(data, apply_masks(data, [mask])[0], ())
