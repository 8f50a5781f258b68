"""Records the renames of a tenant, and decides what they allow (docs/adr/0041).

A *step* is a schema version that starts or ends a rename, or declares a dropped name again. It is stored in one
transaction with the rows that it copies or deletes:

    version   schema                                step
    1         relation blocked @user                none
    2         relation banned @user renamed from …  fills ``banned`` with copies; the rename is *live*
    3         relation banned @user                 drops ``blocked``

While a rename is live, each row has a *twin* under the other name, and every write changes both.

The *era* of a version is the number of steps up to it, and that of a snapshot the number of steps that it sees. A
version *fits* a snapshot unless a step between their eras has changed the rows of a name that the version declares.
Version 2 on data from before its copy would find no bans, and so would version 1 on data from after version 3.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from functools import lru_cache
from typing import Any, NamedTuple

from ringward.model.errors import AuthzError, ErrorCode, FailedPrecondition, NotFound, SnapshotExpired, TokenFault
from ringward.model.renames.names import DataName, NameTranslation, NameUse, Rename, SchemaNames
from ringward.model.snapshot import Snapshot


class NameChange(NamedTuple):
    """One name of a rename, whose rows a step changes."""

    name: DataName
    rename: Rename

    @property
    def twin(self) -> DataName:
        """The rename's other name, in the same place."""
        return self.name._replace(name=self.rename.other(self.name.name))


class RenameStep(NamedTuple):
    """What a schema version does to the renames of its tenant.

    Attributes:
        live: The renames from this version on.
        filled: The names that get a copy of each row of their twins.
        dropped: The names whose rows are deleted.
        revived: The dropped names that this version declares again, with a new meaning.
        xid: Its transaction, as snapshots count it; 0 until it is stored.
        time: The Unix time at which that transaction began.
    """

    version: str
    live: Sequence[Rename]
    filled: Sequence[NameChange]
    dropped: Sequence[NameChange]
    revived: Sequence[NameChange]
    xid: int = 0
    time: float = 0.0

    @property
    def changes(self) -> Sequence[NameChange]:
        """The names that have other rows, or another meaning, after this step."""
        return (*self.filled, *self.dropped, *self.revived)

    def encode(self) -> str:
        """Return the stored form: one line of JSON."""
        return json.dumps(self._asdict(), separators=(",", ":"))

    @classmethod
    def decode(cls, text: str) -> RenameStep:
        """Return the step that ``encode`` has written."""
        stored = json.loads(text)
        live = tuple(Rename(*rename) for rename in stored["live"])
        filled, dropped, revived = (tuple(map(_change_of, stored[key])) for key in ("filled", "dropped", "revived"))
        return cls(stored["version"], live, filled, dropped, revived, stored["xid"], stored["time"])


class DroppedName(NamedTuple):
    """A name that has no rows and no meaning any more, and the version that dropped it."""

    change: NameChange
    version: str

    def __str__(self) -> str:
        """Return what has happened to the name, as a clause of a message."""
        return (
            f"{self.change.name} was dropped by schema version {self.version!r},"
            f" which ended the rename of {self.change.rename}"
        )


class RenameLog:
    """The steps of a tenant, oldest first.

    It is false if the tenant has never renamed anything.

    Attributes:
        last_text: The stored form of the last step, which identifies the log; empty if there is none.
        live: The renames of the latest version.
        twins: The other name for each name of a live rename.
    """

    __slots__ = ("_dropped", "last_text", "live", "steps", "twins")

    def __init__(self, texts: Sequence[str] = ()) -> None:
        self.steps = tuple(map(RenameStep.decode, texts))
        self.last_text = texts[-1] if texts else ""
        self.live = self.steps[-1].live if texts else ()
        self.twins: Mapping[DataName, str] = {
            use: rename.other(name)
            for rename in self.live
            for name in (rename.old, rename.new)
            for use in rename.uses(name)
        }
        self._dropped: dict[DataName, DroppedName] = {}
        for step in self.steps:
            self._dropped |= {change.name: DroppedName(change, step.version) for change in step.dropped}
            for change in (*step.filled, *step.revived):
                self._dropped.pop(change.name, None)

    def __bool__(self) -> bool:
        return bool(self.steps)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, RenameLog) and self.last_text == other.last_text

    def __hash__(self) -> int:
        return hash(self.last_text)

    def __repr__(self) -> str:
        return f"<RenameLog of {len(self.steps)} steps, {len(self.live)} live>"

    # --- reads ---

    def era_of(self, snapshot: Snapshot) -> int:
        """Return how many steps a snapshot sees."""
        era = len(self.steps)
        while era and not snapshot.sees(self.steps[era - 1].xid):
            era -= 1
        return era

    def at(self, snapshot: Snapshot) -> RenameLog:
        """Return the log as it was at a snapshot."""
        era = self.era_of(snapshot)
        return self if era == len(self.steps) else NO_RENAMES.followed_by(*self.steps[:era])

    def misfit(self, schema: SchemaNames, era: int, snapshot: Snapshot) -> AuthzError | None:
        """Return why a version of an era must not be used at a snapshot; None if it fits.

        The error is SnapshotExpired if the snapshot is too old for the version, and NotFound if it is too new.
        """
        seen = self.era_of(snapshot)
        if era > len(self.steps):
            return _too_old("a rename that the schema version depends on")
        if change := _first_declared(schema, self.steps[seen:era]):
            return _too_old(f"the rename of {change.rename}")
        return self.retirement(schema, era, until=seen)

    def retirement(self, schema: SchemaNames, era: int, *, until: int | None = None) -> NotFound | None:
        """Return the error for a version that declares a name which a later step has changed; None for any other.

        Args:
            until: The era of the data, if that is not the newest.
        """
        for step in self.steps[era:until]:
            if change := _first_declared(schema, [step]):
                return NotFound(
                    f"the schema version is retired: it has {change.name}, whose rows version {step.version!r} has"
                    f" {'replaced' if change in step.filled else 'deleted'} for the rename of {change.rename};"
                    " use a later version",
                    ErrorCode.SCHEMA_NOT_FOUND,
                )
        return None

    def ensure_not_dropped(self, names: Iterable[DataName]) -> None:
        """Raise NotFound, naming the rename, for a name that a rename has dropped."""
        if not self._dropped:
            return
        for name in names:
            found = self._dropped.get(name) if name.entity_type else self._dropped_in_any_type(name)
            if found is None:
                continue
            advice = f"use {self._survivor(found.change.name).name!r}"
            if not name.entity_type:
                advice += ", or name the type in the filter if it means another one"
            raise NotFound(f"{found}; {advice}", _code_of_unknown(name))

    def ensure_not_detached(self, schema: SchemaNames, names: Iterable[DataName]) -> None:
        """Raise NotFound for the old name of a version's clause, if that rename has ended.

        The version itself reads only the new name, and rows of the old one no longer have twins.
        """
        ended = {use: each for each in schema.renames if not each.is_among(self.live) for use in each.uses(each.old)}
        for name in names if ended else ():
            if rename := ended.get(name):
                raise NotFound(
                    f"the rename of {rename} has ended, so this schema version no longer reads {name};"
                    f" use {rename.new!r}, or a later version",
                    _code_of_unknown(name),
                )

    def ensure_readable(self, names: Sequence[DataName], snapshot: Snapshot) -> None:
        """Raise NotFound for a dropped name, and SnapshotExpired for one whose rows were copied after a snapshot."""
        self.ensure_not_dropped(names)
        for step in self.steps[self.era_of(snapshot) :]:
            for change in (*step.filled, *step.revived):
                if change.name in names or change.name._replace(entity_type="") in names:
                    raise _too_old(f"the rename of {change.rename}")

    def translation_for(self, schema: SchemaNames) -> NameTranslation:
        """Return the translation of both names of each live rename to the one that a version declares."""
        names = {}
        for rename in (*self.live, *schema.renames):
            declared = rename.declared_in(schema)
            if len(declared) == 1:
                names[rename.entity_type, rename.other(declared[0])] = declared[0]
        return NameTranslation(names)

    def successors(self) -> NameTranslation:
        """Return the translation of each name that was ever dropped to the name that has its rows now."""
        names: dict[tuple[str, str], str] = {}
        for change in (change for step in self.steps for change in step.dropped):
            entity_type, dropped = change.name[1:]
            earlier = [key for key, name in names.items() if (key[0], name) == (entity_type, dropped)]
            names |= dict.fromkeys([*earlier, (entity_type, dropped)], change.twin.name)
        return NameTranslation(names)

    def all_names_of(self, entity_type: str, name: str) -> Set[str]:
        """Return a member's name, and all that any renames link it to."""
        pairs = [{each.old, each.new} for step in self.steps for each in step.live if each.entity_type == entity_type]
        names = {name}
        while linked := [pair for pair in pairs if pair & names and not pair <= names]:
            names = names.union(*linked)
        return names

    def to_originals(self, version: str) -> NameTranslation:
        """Return the translation of the copies that a version has made to their originals."""
        filled = (change for step in self.steps if step.version == version for change in step.filled)
        return NameTranslation({change.name[1:]: change.twin.name for change in filled})

    # --- new versions ---

    def followed_by(self, *steps: RenameStep) -> RenameLog:
        """Return the log as it would be after further steps."""
        return RenameLog([each.encode() for each in (*self.steps, *steps)])

    def step_to(self, version: str, schema: SchemaNames) -> RenameStep | None:
        """Return what a new version has to do; None if it is no step.

        Raises FailedPrecondition if the version has no single meaning after the latest one.
        """
        ended = [rename for rename in self.live if not rename.is_among(schema.renames)]
        started = [rename for rename in schema.renames if not rename.is_among(self.live)]
        _ensure_apart(ended, started)
        dropped = [change for rename in ended for change in _dropped_by(schema, rename)]
        filled = [change for rename in started for change in self._filled_by(rename)]
        refilled = {change.name for change in filled}
        revived = [
            found.change for name, found in self._dropped.items() if name not in refilled and schema.has_name(name)
        ]
        for change in revived:
            self._ensure_has_survivor(schema, change.name)
        if not (ended or started or revived):
            return None
        return RenameStep(version, tuple(schema.renames), filled, dropped, revived)

    def _filled_by(self, rename: Rename) -> Sequence[NameChange]:
        found = self._dropped.get(rename.uses(rename.old)[0])
        if found is None:
            return [NameChange(use, rename) for use in rename.uses(rename.new)]
        # The clause of a finished rename is back, as after the rollback of a release. Only the new name has rows now.
        if found.change.twin.name == rename.new:
            return [NameChange(use, rename) for use in rename.uses(rename.old)]
        raise _refused(f"{found}, so it has no rows to rename; rename {self._survivor(found.change.name)} instead")

    def _ensure_has_survivor(self, schema: SchemaNames, name: DataName) -> None:
        """Refuse a version that has a dropped name in place of the name that holds its rows, as an old one has."""
        if name.use is NameUse.USERSET:
            return
        survivor = self._survivor(name)
        is_renamed = any(survivor in rename.uses(rename.old) for rename in schema.renames)
        if not (is_renamed or schema.has_name(survivor)):
            raise _refused(
                f"{self._dropped[name]}, and this version would ignore the rows of {survivor}. To rename it back,"
                f" declare `{name.name} … renamed from {survivor.name}`. To give {name.name!r} a new meaning, declare"
                f" {survivor.name!r} too"
            )

    def _survivor(self, name: DataName) -> DataName:
        """Return the name that has the rows of a dropped one now, after any number of renames."""
        # A name is dropped only while its twin is not, so this ends.
        while found := self._dropped.get(name):
            name = found.change.twin
        return name

    def _dropped_in_any_type(self, name: DataName) -> DroppedName | None:
        return next((found for each, found in self._dropped.items() if each._replace(entity_type="") == name), None)


NO_RENAMES = RenameLog()


def rename_log_of(text: str | None) -> RenameLog:
    """Return the log of the stored steps, which are joined by line feeds."""
    if not text:
        return NO_RENAMES
    # Each log repeats all earlier steps, so a tenant's cached log is replaced by its next one, and not kept beside it.
    slot = _slot_of_tenant(text[: text.find("\n")] if "\n" in text else text)
    cached_text, log = slot[0]
    if cached_text != text:
        log = RenameLog(text.split("\n"))
        slot[0] = text, log
    return log


@lru_cache(4096)
def _slot_of_tenant(_first_step: str) -> list[tuple[str, RenameLog]]:
    return [("", NO_RENAMES)]


def name_in_use(change: NameChange) -> FailedPrecondition:
    """Return the error for a name that is to be filled with copies, and has rows of its own."""
    rows = "is named by stored usersets" if change.name.use is NameUse.USERSET else "has rows of its own"
    return _refused(
        f"the rename of {change.rename} cannot begin, since {change.name} {rows}; move those to"
        f" {change.twin.name!r} first, or choose another name"
    )


def _dropped_by(schema: SchemaNames, rename: Rename) -> Iterator[NameChange]:
    """Yield the names that a version without the clause drops; none if it declares both."""
    if not rename.declared_in(schema):
        raise _refused(
            f"the rename of {rename} is not finished, and this version declares neither name; first write a version"
            " that has one of them without the clause"
        )
    for name in (rename.old, rename.new):
        yield from (NameChange(use, rename) for use in rename.uses(name) if not schema.has_name(use))


def _ensure_apart(ended: Sequence[Rename], started: Sequence[Rename]) -> None:
    in_use = {(rename.entity_type, name): rename for rename in ended for name in (rename.old, rename.new)}
    for rename in started:
        if earlier := in_use.get((rename.entity_type, rename.old)) or in_use.get((rename.entity_type, rename.new)):
            raise _refused(
                f"the rename of {earlier} is not finished, so that of {rename} cannot begin; first write a version"
                " without either clause"
            )


def _first_declared(schema: SchemaNames, steps: Iterable[RenameStep]) -> NameChange | None:
    return next((change for step in steps for change in step.changes if schema.has_name(change.name)), None)


def _change_of(stored: Any) -> NameChange:  # JSON
    (use, entity_type, name), rename = stored
    return NameChange(DataName(NameUse(use), entity_type, name), Rename(*rename))


def _code_of_unknown(name: DataName) -> ErrorCode:
    is_attribute = name.use is NameUse.ATTRIBUTE
    return ErrorCode.ATTRIBUTE_DEFINITION_NOT_FOUND if is_attribute else ErrorCode.RELATION_DEFINITION_NOT_FOUND


def _too_old(event: str) -> SnapshotExpired:
    message = f"the snap token is from before {event}; leave it out to read the newest state"
    return SnapshotExpired(message, token_fault=TokenFault.EXPIRED)


def _refused(reason: str) -> FailedPrecondition:
    return FailedPrecondition(f"this schema cannot follow the latest version: {reason}")
