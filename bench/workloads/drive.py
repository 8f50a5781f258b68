"""Generates data like that of a document store, and questions about it.

Users are in nested groups, documents in nested folders; permissions use union, intersection and exclusion. The same
size and seed give the same data and questions on every machine.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache

from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

DRIVE_SCHEMA = """
entity user {}

entity group {
  relation member @user @group#member
}

entity folder {
  relation parent @folder
  relation owner @user
  relation editor @user @group#member
  relation viewer @user @group#member

  permission edit = owner or editor or parent.edit
  permission view = viewer or edit or parent.view
}

entity document {
  relation parent @folder
  relation owner @user
  relation viewer @user @group#member
  relation blocked @user @group#member
  relation cleared @user @group#member

  permission edit = owner or parent.edit
  permission view = (viewer or edit or parent.view) not blocked
  permission sign = edit and cleared
}
"""

TUPLES_PER_DOCUMENT = 2.6  # one parent, one owner, and the odd viewer, block and clearance
PERMISSIONS = ("view", "view", "view", "edit", "sign")


@dataclass(frozen=True, slots=True)
class DriveData:
    """About ``size`` tuples: a tenth of them group membership, a tenth folders, the rest documents."""

    size: int = 100_000
    seed: int = 1

    @property
    def schema(self) -> str:
        """The schema, in Ringward's language."""
        return DRIVE_SCHEMA

    @property
    def users(self) -> int:
        """The number of users."""
        return max(10, self.size // 20)

    @property
    def groups(self) -> int:
        """The number of groups."""
        return max(5, self.size // 250)

    @property
    def folders(self) -> int:
        """The number of folders."""
        return max(5, self.size // 25)

    @property
    def documents(self) -> int:
        """The number of documents."""
        return max(10, int(self.size * 0.78 / TUPLES_PER_DOCUMENT))

    def tuples(self) -> Iterator[RelationTuple]:
        """Generate the tuples, without duplicates: first all groups, then folders, then documents."""
        rng = random.Random(self.seed)
        for entity_rows in self._entities(rng):
            yield from dict.fromkeys(entity_rows)  # a group may get the same member twice

    def questions(self, part: int = 0, parts: int = 1) -> Iterator[Question]:
        """Yield random questions about documents, until half of all pairs of document and user have been used.

        No pair is used twice. Users often ask about their own documents: half of the questions come from an owner of
        the document or of a folder above it.

        Args:
            part: Ask only about every ``parts``-th document, starting at this one, so that parts share no question.
        """
        rng = random.Random(self.seed + 1 + part)
        documents = range(part, self.documents, parts)
        owners, parents = _owners_and_parents(self)
        asked: set[tuple[str, str]] = set()
        while len(asked) < len(documents) * self.users // 2:
            document = f"d{rng.choice(documents)}"
            owned_by = [owners[document]]
            place = parents.get(document)
            while place is not None:
                owned_by.append(owners[place])
                place = parents.get(place)
            user = rng.choice(owned_by) if rng.random() < 0.5 else self._user(rng)
            if (document, user) not in asked:
                asked.add((document, user))
                yield Question(EntityRef("document", document), rng.choice(PERMISSIONS), SubjectRef("user", user))

    def is_allowed(self, question: Question) -> bool:
        """Return the answer to one of ``questions``, computed from the tuples without the engine."""
        subjects = _subjects(self)

        def has(entity: str, relation: str) -> bool:
            found = subjects.get((entity, relation), ())
            # Ids that start with "g" are groups, whose members count too.
            return any(each == question.subject.id or (each[0] == "g" and has(each, "member")) for each in found)

        def inherits(entity: str, *relations: str) -> bool:
            parents = subjects.get((entity, "parent"), ())
            return any(has(entity, each) for each in relations) or any(inherits(each, *relations) for each in parents)

        document = question.entity.id
        if question.permission == "view":
            return inherits(document, "viewer", "owner", "editor") and not has(document, "blocked")
        return inherits(document, "owner", "editor") and (question.permission == "edit" or has(document, "cleared"))

    def _entities(self, rng: random.Random) -> Iterator[Iterator[RelationTuple]]:
        for group in range(self.groups):
            yield self._group(rng, group)
        for folder in range(self.folders):
            yield self._folder(rng, folder)
        for document in range(self.documents):
            yield self._document(rng, document)

    def _group(self, rng: random.Random, group: int) -> Iterator[RelationTuple]:
        """Yield a group's members: about 25 users.

        About a third of the groups are members of an earlier one, so that groups nest up to six deep.
        """
        for _ in range(rng.randrange(10, 40)):
            yield RelationTuple("group", f"g{group}", "member", "user", self._user(rng))
        if group and rng.random() < 0.33:
            yield RelationTuple("group", f"g{rng.randrange(group)}", "member", "group", f"g{group}", "member")

    def _folder(self, rng: random.Random, folder: int) -> Iterator[RelationTuple]:
        """Yield a folder's tuples.

        All but one in 50 folders are in an earlier folder, so that documents are about four folders deep.
        """
        if folder and rng.random() < 0.98:
            yield RelationTuple("folder", f"f{folder}", "parent", "folder", f"f{folder // rng.randrange(4, 12)}")
        yield RelationTuple("folder", f"f{folder}", "owner", "user", self._user(rng))
        if rng.random() < 0.3:
            yield RelationTuple("folder", f"f{folder}", "viewer", "group", self._group_id(rng), "member")
        if rng.random() < 0.1:
            yield RelationTuple("folder", f"f{folder}", "editor", "group", self._group_id(rng), "member")

    def _document(self, rng: random.Random, document: int) -> Iterator[RelationTuple]:
        name = f"d{document}"
        yield RelationTuple("document", name, "parent", "folder", f"f{rng.randrange(self.folders)}")
        yield RelationTuple("document", name, "owner", "user", self._user(rng))
        if rng.random() < 0.3:
            yield RelationTuple("document", name, "viewer", "user", self._user(rng))
        if rng.random() < 0.1:
            yield RelationTuple("document", name, "viewer", "group", self._group_id(rng), "member")
        if rng.random() < 0.1:
            yield RelationTuple("document", name, "blocked", "user", self._user(rng))
        if rng.random() < 0.1:
            yield RelationTuple("document", name, "cleared", "group", self._group_id(rng), "member")

    def _user(self, rng: random.Random) -> str:
        return f"u{rng.randrange(self.users)}"

    def _group_id(self, rng: random.Random) -> str:
        return f"g{rng.randrange(self.groups)}"


class EmptyDrive(DriveData):
    """The schema without any tuples."""

    def tuples(self) -> Iterator[RelationTuple]:
        """Yield nothing."""
        return iter(())


def folder_chain(depth: int, name: str = "deep") -> Iterator[RelationTuple]:
    """Yield nested folders, ``<name>0`` to ``<name><depth>``; ``user:top`` owns the outermost."""
    yield RelationTuple("folder", f"{name}0", "owner", "user", "top")
    for level in range(1, depth + 1):
        yield RelationTuple("folder", f"{name}{level}", "parent", "folder", f"{name}{level - 1}")


def wide_group(members: int) -> Iterator[RelationTuple]:
    """Yield ``group:wide`` with direct members ``m0``, ``m1`` …, who may view ``document:wide``."""
    yield RelationTuple("document", "wide", "viewer", "group", "wide", "member")
    for member in range(members):
        yield RelationTuple("group", "wide", "member", "user", f"m{member}")


@lru_cache(maxsize=2)
def _owners_and_parents(data: DriveData) -> tuple[Mapping[str, str], Mapping[str, str]]:
    """Return the owner and the parent folder of each document and folder, by id.

    No document has the same id as a folder.
    """
    owners: dict[str, str] = {}
    parents: dict[str, str] = {}
    for row in data.tuples():
        if row.relation == "owner":
            owners[row.entity_id] = row.subject_id
        elif row.relation == "parent":
            parents[row.entity_id] = row.subject_id
    return owners, parents


@lru_cache(maxsize=2)
def _subjects(data: DriveData) -> Mapping[tuple[str, str], list[str]]:
    """Return the ids of the subjects, by entity id and relation.

    An id starts with the first letter of its type.
    """
    subjects: dict[tuple[str, str], list[str]] = {}
    for row in data.tuples():
        subjects.setdefault((row.entity_id, row.relation), []).append(row.subject_id)
    return subjects
