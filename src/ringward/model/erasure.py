"""Finds the id of an erased subject in free text and in decision records, and counts what an erasure removed."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from ringward.model.history import Author
from ringward.model.tuples import EntityRef

REDACTED = "(erased)"

ERASED_RECORD = '{"erased":true}'
"""Replaces a removed record in a file of the decision log."""

_REDACTED_IN_RECORD = "?"  # no longer than any id, so a record still fits its line
_REDACTED_FIELDS = ("evidence", "error", "caller", "request_id", "trace_id")
_MIN_SEARCHED_LENGTH = 3
_UNIQUE_LENGTH = 16  # from here on an id, such as a UUID, is no part of another by chance


@dataclass(slots=True)
class ErasureReport:
    """What an erasure did.

    rows: stored versions of relationships, times and attributes. redacted: entries and records about others that named
    the subject. remaining: where the id is or may be still stored, and what to do; it never has the id.
    """

    rows: int = 0
    history_entries: int = 0
    decisions: int = 0
    redacted: int = 0
    remaining: list[str] = field(default_factory=list)


class SubjectMentions:
    """Finds a subject in text, in any case: as ``type:id``, or as its id alone if that is no number and not too short.

    needle: lower-case ASCII that every mention contains, also in JSON; may be empty.
    """

    def __init__(self, subject: EntityRef) -> None:
        self.subject = subject
        self.needle = max(re.split(r"[^!-~]", subject.id), key=len).lower()
        is_unique = len(subject.id) >= _UNIQUE_LENGTH and "@" not in subject.id
        before, after = ("", "") if is_unique else (r"(?<!\w)(?<!\w[.@+-])", r"(?![.@+-]?\w)")
        starts = [rf"(?<=(?<!\w){re.escape(subject.type)}:)"]
        if len(subject.id) >= _MIN_SEARCHED_LENGTH and not subject.id.isdecimal():
            starts.append(before)
        self._pattern = re.compile(f"(?:{'|'.join(starts)}){re.escape(subject.id)}{after}", re.IGNORECASE)

    def occurs_in(self, value: object) -> bool:
        """Whether a text, or any text or key within a JSON value, mentions the subject."""
        return bool(self.redact(value) != value)

    def redact(self, value: Any, marker: str = REDACTED) -> Any:
        """Return a text or a JSON value with a marker in place of each mention."""
        if isinstance(value, str):
            return self._pattern.sub(marker, value)
        if isinstance(value, dict):
            return {self.redact(key, marker): self.redact(item, marker) for key, item in value.items()}
        return [self.redact(item, marker) for item in value] if isinstance(value, list) else value

    def redact_caller(self, caller: str, marker: str = REDACTED) -> str:
        """As ``redact``. The subject of a token may be the id alone, even if that is a number."""
        return marker if caller == self.subject.id else str(self.redact(caller, marker))

    def redact_author(self, author: Author) -> Author:
        """Return an author that does not mention the subject."""
        return Author(self.redact_caller(author.caller), *map(self.redact, author[1:]))

    def redact_record(self, text: str) -> str | None:
        """Return a record of the decision log without mentions; None if it has to be removed.

        That is a check of or on the subject, one that could not be replayed without it, or a damaged record.
        """
        try:
            record = json.loads(text)
        except ValueError:
            return None if self.occurs_in(text) else text
        context = record.get("context", {})
        named = (record.get("entity"), str(record.get("subject")).partition("#")[0], *_references_in(context))
        if str(self.subject) in named or self.occurs_in(context):
            return None
        changed = {name: self.redact(record[name], _REDACTED_IN_RECORD) for name in _REDACTED_FIELDS if name in record}
        if "key_id" in changed.get("caller", ()):
            changed["caller"]["key_id"] = self.redact_caller(record["caller"]["key_id"], _REDACTED_IN_RECORD)
        return text if record | changed == record else json.dumps(record | changed, separators=(",", ":"))


def _references_in(context: dict[str, Any]) -> Iterable[str]:
    """Yield the entities and subjects of contextual relationships and attributes as ``type:id``."""
    for fact in (*context.get("tuples", ()), *context.get("attributes", ())):
        for side in ("entity", "subject"):
            if side in fact:
                yield f"{fact[side].get('type')}:{fact[side].get('id')}"
