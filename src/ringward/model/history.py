"""Defines the history of a tenant: what was changed, when, by whom and why."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from enum import IntEnum
from typing import NamedTuple
from urllib.parse import quote, unquote_to_bytes

from ringward.model.attributes import Attribute
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import RelationTuple

CHANGE_REASON = "ringward-change-reason"
"""The header and gRPC metadata with the reason for a change: UTF-8, percent-encoded where it is not ASCII."""

MAX_REASON_BYTES = 1000  # three times as many when encoded; gRPC allows 8 KiB of metadata


class Author(NamedTuple):
    """Who made a change, in which request, why, and by running which bundle.

    Any part may be empty, and none contains NUL.
    """

    caller: str = ""
    request_id: str = ""
    reason: str = ""
    bundle: str = ""


UNKNOWN_AUTHOR = Author()

SCHEDULE_AUTHOR = Author("(schedule)")
"""The author of the starts and ends of timed relationships."""

ANONYMOUS_CALLER = "anonymous"
"""How the console shows an empty caller, and how a filter names it."""

RENAME_CALLER = "(rename)"
"""The caller in the entries of the rows that a rename copies or deletes; their request id is the schema version."""


UNDO_BUNDLE = "(undo)"
"""What the entries of an undo have in place of a bundle's name."""


class ItemKind(IntEnum):
    """The kind of item that a change applies to.

    The numbers up to TENANT are stored.
    """

    RELATIONSHIP = 1
    ATTRIBUTE = 2
    SCHEMA = 3
    BUNDLE = 4
    TENANT = 5
    ERASURE = 6


class HistoryEntry(NamedTuple):
    """One item that was written or deleted.

    Replacing an attribute value is a deletion and a write.

    Attributes:
        id: Unique within the tenant.
        item: The relationship, the attribute, the schema version, the name of the bundle, the id of the tenant or the
            type of the erased subject.
        period: The times that a relationship was given, or had when it was deleted.
    """

    id: str
    time: datetime
    kind: ItemKind
    is_deletion: bool
    item: RelationTuple | Attribute | str
    author: Author
    period: Period = ALWAYS


@dataclass(frozen=True, slots=True)
class HistoryFilter:
    """Selects the entries that match every field that is set.

    Attributes:
        relation: Also matches the name of an attribute.
        other_relations: Further names that match in place of ``relation``.
        is_anonymous: Select the entries whose caller is empty or ``ANONYMOUS_CALLER``.
        is_deletion: None selects both writes and deletions.
        since: The earliest time, inclusive.
        until: The latest time, inclusive.
    """

    entity_type: str = ""
    entity_id: str = ""
    relation: str = ""
    subject_type: str = ""
    subject_id: str = ""
    subject_relation: str = ""
    involving: tuple[str, str] | None = None
    """The type and id of the entity or of the subject."""
    caller: str = ""
    request_id: str = ""
    kinds: frozenset[ItemKind] = frozenset()
    is_deletion: bool | None = None
    since: datetime | None = None
    until: datetime | None = None
    other_relations: frozenset[str] = frozenset()
    is_anonymous: bool = False


def means_text(bundle: str) -> str:
    """Return the words that follow a caller's name, such as `` through the bundle NAME``; empty if there are none."""
    return " through an undo" if bundle == UNDO_BUNDLE else bundle and f" through the bundle {bundle}"


def encode_reason(reason: str) -> str:
    """Return the value of the header for a reason.

    Raises the same errors as ``decode_reason``.
    """
    header = quote(reason.strip(), safe=" !\"#$&'()*+,/:;<=>?@[\\]^`{|}", errors="surrogateescape")
    decode_reason(header)
    return header


def decode_reason(header: str) -> str:
    """Return the reason in a header.

    The header may also be UTF-8 or Latin-1 that is not percent-encoded. Raises InvalidRequest (VALIDATION) for a reason
    that is too long, is not UTF-8 or contains NUL.
    """
    with suppress(UnicodeError):
        header = header.encode("latin-1").decode()  # HTTP headers are read as Latin-1
    try:
        encoded = unquote_to_bytes(header.strip())
        reason = encoded.decode()
    except UnicodeError as error:
        raise _invalid(header, "is not percent-encoded UTF-8; write a percent sign as %25") from error
    if len(encoded) > MAX_REASON_BYTES:
        raise _invalid(reason, f"has {len(encoded)} bytes; at most {MAX_REASON_BYTES} are accepted")
    if "\0" in reason:
        raise _invalid(reason, "contains a NUL character")
    return reason


def _invalid(reason: str, problem: str) -> InvalidRequest:
    return InvalidRequest(f"the change reason {reason[:60]!r} {problem}", ErrorCode.VALIDATION)
