"""A JSON column that cannot be parsed is refused like any other invalid value."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from ringward.sdk.rows import _fact


def test_deep_json_raises_the_error_that_refuses_only_its_row() -> None:
    with pytest.raises(ValueError, match="nested"):
        _fact(SimpleNamespace(subject_type=""), "[" * 1_000_000, False)
