"""Fills a store with a tenant that is young or has a long past, and has the same live rows in both cases.

The live rows are those of ``drive.py``. The past has four times as many deleted relationships: former documents, and
former viewers and members of the present entities. It also has five *hot* rows that were rewritten again and again,
and many schema versions. Everything goes through the store's own writes, so the history has it all.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from ringward.bench.workloads.drive import DRIVE_SCHEMA, DriveData
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.history import Author
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import AtomicChange, Changeset, Storage

TENANT = "t1"
SMALL_TENANT = "small"
MISTAKE = Author("operator", "the-mistake", "")
"""The author of one of the last writes, and of no other."""

RARE_RELATION = "auditor"
DROPPED_RELATION = "reviewer"
"""Only the first schema version has it on documents. Folders keep a relation of that name."""

FEW_ROWS = 20
"""The number of rows of the mistake, of the small tenant, and of each of those two relations."""

HOT_TUPLES = (
    RelationTuple("document", "d0", "viewer", "user", "on-call"),
    RelationTuple("folder", "f1", "viewer", "user", "on-call"),
    RelationTuple("group", "g0", "member", "user", "on-call"),
)
HOT_ATTRIBUTES = tuple(
    Attribute("document", name, "public", AttributeValue(AttributeKind.BOOLEAN, False)) for name in ("d0", "d1")
)

_DELETED_PER_LIVE = 4
_BATCHES = 50  # each writes live rows, and rows that the next one deletes


@dataclass(frozen=True, slots=True)
class AgedData:
    """The sizes of the tenant and of its past.

    Attributes:
        rewrites: How often each hot row was written.
    """

    size: int = 50_000
    rewrites: int = 3_000
    schema_versions: int = 300

    @property
    def drive(self) -> DriveData:
        """The live rows, and questions about them."""
        return DriveData(self.size)


class RecentState(NamedTuple):
    """The state before the last two writes, one of which is the ``MISTAKE``."""

    snapshot: Snapshot
    time: datetime


async def fill(store: Storage, data: AgedData, *, has_past: bool) -> RecentState:
    """Write the tenant, and a small one beside it."""
    await store.schemas.write(SMALL_TENANT, DRIVE_SCHEMA)
    await _write(store, Changeset(_few("viewer")), tenant=SMALL_TENANT)
    await store.schemas.write(TENANT, _schema(0))
    await _write(store, Changeset([*_few(DROPPED_RELATION), *_few(RARE_RELATION), *_few("viewer"), *HOT_TUPLES]))
    for number in range(1, data.schema_versions) if has_past else (data.schema_versions - 1,):
        await store.schemas.write(TENANT, _schema(number))

    live = list(data.drive.tuples())
    former = _former_rows(data.drive)
    doomed: Sequence[RelationTuple] = ()
    for batch in range(_BATCHES):
        rows = live[batch * len(live) // _BATCHES : (batch + 1) * len(live) // _BATCHES]
        await _write(store, Changeset(rows))
        if has_past:
            await _write(store, Changeset(tuples_deleted=doomed))
            doomed = [next(former) for _ in range(_DELETED_PER_LIVE * len(rows))]
            await _write(store, Changeset(doomed))
            for _ in range(data.rewrites // _BATCHES):
                await _write(store, Changeset(tuples_deleted=HOT_TUPLES), Changeset(HOT_TUPLES, HOT_ATTRIBUTES))
    snapshot = await _write(store, Changeset(attributes_written=HOT_ATTRIBUTES, tuples_deleted=doomed))

    recent = RecentState(snapshot, await store.times.now())
    mistake = AtomicChange(writes=[Changeset(tuples_deleted=_few("viewer"))])
    await store.apply(TENANT, mistake, author=MISTAKE)
    await _write(store, Changeset(_few("cleared")))
    return recent


async def _write(store: Storage, *changes: Changeset, tenant: str = TENANT) -> Snapshot:
    author = Author("application", f"{random.getrandbits(128):032x}", "")
    return (await store.apply(tenant, AtomicChange(writes=changes), author=author)).snapshot


def _schema(number: int) -> str:
    """Return a schema version; each has a permission of its own."""
    dropped = "" if number else f"  relation {DROPPED_RELATION} @user\n"
    of_documents = (
        f"  relation {RARE_RELATION} @user\n{dropped}  attribute public boolean\n"
        f"  permission feature_{number} = owner or public\n"
    )
    text = DRIVE_SCHEMA.replace("entity document {\n", f"entity document {{\n{of_documents}")
    return text.replace("entity folder {\n", f"entity folder {{\n  relation {DROPPED_RELATION} @user\n")


def _few(relation: str) -> Sequence[RelationTuple]:
    """Return rows for users whom no question is about."""
    return [RelationTuple("document", f"d{number}", relation, "user", f"guest{number}") for number in range(FEW_ROWS)]


def _former_rows(drive: DriveData) -> Iterator[RelationTuple]:
    """Yield rows that are neither live nor repeated, and lie between the live ones in every index."""
    chance = random.Random(drive.seed)
    number = 0
    while True:
        number += 1
        document = f"d{chance.randrange(drive.documents)}"
        user = f"u{chance.randrange(drive.users)}"
        yield RelationTuple(
            "document", f"{document}-{number}", "parent", "folder", f"f{chance.randrange(drive.folders)}"
        )
        yield RelationTuple("document", f"{document}-{number}", "owner", "user", user)
        if number % 4:
            yield RelationTuple("document", document, "viewer", "user", f"{user}-{number}")
        else:
            yield RelationTuple("group", f"g{chance.randrange(drive.groups)}", "member", "user", f"{user}-{number}")
