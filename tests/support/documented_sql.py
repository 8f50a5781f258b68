"""The statements that the PostgreSQL guide and reference show, so that what they say is what is tested."""

from __future__ import annotations

import re
from pathlib import Path

_PAGES = [Path(__file__).parents[2] / "docs" / folder / "postgres.md" for folder in ("guides", "reference")]


def statements_with(word: str) -> str:
    """The one block of SQL with the word in it."""
    text = "".join(page.read_text(encoding="utf-8") for page in _PAGES)
    blocks = re.findall(r"^```sql\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
    (found,) = (block for block in blocks if word in block)
    return str(found)
