"""Names the authors of a transaction for the history's triggers."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence

from ringward.model.errors import Conflict
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.storage.history.entries import stored_author
from ringward.storage.tables import TUPLES


def author_statement(author: Author) -> str:
    """Return SQL that names the author until the transaction ends.

    It has no parameters, so that it can be sent together with BEGIN. Hexadecimal digits need no quoting.
    """
    if author == UNKNOWN_AUTHOR:
        return ""
    text = json.dumps(stored_author(author), ensure_ascii=False)
    return f"SET LOCAL ringward.author = '{text.encode(errors='replace').hex()}';"


def authors_setting(authors: Sequence[Author], keys: Iterable[Iterable[Sequence[str]]] = ()) -> str:
    """Return the setting that names the author of each changed key (migration 8).

    Raises Conflict, which splits the group, if keys with spaces make the setting ambiguous.

    Args:
        keys: Those of each author. A single author needs none.
    """
    setting: list[object] = [[*map(stored_author, authors)]]
    if len(authors) > 1:
        places: dict[str, int] = {}
        for place, own in enumerate(keys):
            for key in own:
                # The trigger joins six columns with spaces, so an attribute's shorter key is padded to match.
                if places.setdefault(" ".join(key) + " " * (len(TUPLES.columns) - len(key)), place) != place:
                    raise Conflict(f"{key} cannot be told from the key of another write")
        setting.append(places)
    return json.dumps(setting, ensure_ascii=False).encode(errors="replace").decode()
