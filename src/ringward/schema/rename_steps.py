"""Describes what one version of a schema does with the renames of the previous one, for the tools that compare them."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from ringward.model.renames.names import Rename
from ringward.schema.compiled import CompiledSchema


class RenameEffect(Enum):
    """What a version does with a rename."""

    STARTS = auto()  # adds the clause
    FINISHES = auto()  # drops it, and declares the new name
    ROLLS_BACK = auto()  # drops it, and declares the old name
    SPLITS = auto()  # drops it, and declares both
    IS_REFUSED = auto()  # drops it, and declares neither


class RenameOutcome(NamedTuple):
    """A rename that a version starts or ends."""

    rename: Rename
    effect: RenameEffect

    def __str__(self) -> str:
        """Return a sentence that says what the version does."""
        rename = self.rename
        old = rename.pattern(rename.old)
        match self.effect:
            case RenameEffect.STARTS:
                return f"{old} is renamed to {rename.new}; both names stay valid until a version drops the clause"
            case RenameEffect.FINISHES:
                return f"the rename of {rename} ends; this version deletes the rows of {old}"
            case RenameEffect.ROLLS_BACK:
                return (
                    f"the rename of {rename} is undone; this version deletes the rows of {rename.pattern(rename.new)}"
                )
            case RenameEffect.SPLITS:
                return f"the rename of {rename} ends; both names keep their rows, and change separately from now on"
            case RenameEffect.IS_REFUSED:
                return f"the rename of {rename} must end first: a node refuses a version that declares neither name"


def rename_steps(before: CompiledSchema, after: CompiledSchema) -> list[RenameOutcome]:
    """Return the renames that the second version ends, and then those that it starts."""
    ended = [RenameOutcome(each, _ending(each, after)) for each in before.renames if not each.is_among(after.renames)]
    return ended + [RenameOutcome(each, RenameEffect.STARTS) for each in started_renames(before, after)]


def started_renames(before: CompiledSchema, after: CompiledSchema) -> list[Rename]:
    """Return the renames for which the second version copies rows."""
    return [each for each in after.renames if not each.is_among(before.renames)]


def _ending(rename: Rename, after: CompiledSchema) -> RenameEffect:
    declared = rename.declared_in(after)
    has_old = rename.old in declared
    if rename.new in declared:
        return RenameEffect.SPLITS if has_old else RenameEffect.FINISHES
    return RenameEffect.ROLLS_BACK if has_old else RenameEffect.IS_REFUSED
