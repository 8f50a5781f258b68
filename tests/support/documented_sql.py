"""The statements that the PostgreSQL guide shows, so that what it says is what is tested."""

from __future__ import annotations

import re
from pathlib import Path

_PAGE = Path(__file__).parents[2] / "docs/guides/postgres.md"


def statements_with(word: str) -> str:
    """The one block of SQL with the word in it."""
    text = _PAGE.read_text(encoding="utf-8")
    blocks = re.findall(r"^```sql\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
    (found,) = (block for block in blocks if word in block)
    return str(found)
