"""Decides which member of a stored version is compared with which member of a draft, if some are renamed.

A comparison asks both schemas the same questions, and translates a question's names for each schema as a node does.
Its results name a renamed member as the draft does.
"""

from __future__ import annotations

from collections.abc import Iterator

from ringward.explain.replay.draft_rows import DraftRenames
from ringward.model.renames.log import RenameLog
from ringward.model.renames.names import NameTranslation
from ringward.schema.compiled import CompiledSchema
from ringward.schema.dependencies import MemberKind


class NamePairs:
    """The old and new names of the renames that concern a stored version or a draft.

    Args:
        log: The tenant's renames before the draft.

    Attributes:
        renamed: Translates the stored version's name of a member to the draft's, if only the name changes.
        redefined: The names whose meaning may change, however they are defined. A schema declares both names of their
            rename, or the stored version has the new name before the rows are copied to it.
        in_stored: Translates the names in the results to those of the stored version.
        in_draft: Translates them to those of the draft.
    """

    def __init__(self, stored: CompiledSchema, drafted: DraftRenames, log: RenameLog) -> None:
        draft = drafted.schema
        renamed: dict[MemberKind, str] = {}
        self.redefined: set[MemberKind] = set()
        for rename in {*stored.renames, *log.live, *draft.renames}:
            kind = rename.entity_type
            names = (rename.old, rename.new)
            before, after = ([name for name in names if _has_member(one, kind, name)] for one in (stored, draft))
            is_pair = len(before) == len(after) == 1
            if is_pair and (rename.is_among(log.live) or drafted.originals.name(kind, after[0]) == before[0]):
                renamed[kind, before[0]] = after[0]
            else:
                self.redefined |= {(kind, name) for name in (*before, *after)}
        self.renamed = NameTranslation(renamed)
        old_names = {(kind, new): old for (kind, old), new in renamed.items()}
        self.in_stored = NameTranslation({**log.translation_for(stored).names, **old_names})
        self.in_draft = drafted.log.translation_for(draft)

    def result_names(self, kind: str, name: str) -> Iterator[str]:
        """Yield the names under which the results show a member of either schema."""
        yield self.renamed.name(kind, name)
        for names in (self.in_stored, self.in_draft):
            yield from (other for each, other in self.redefined if (each, names.name(each, other)) == (kind, name))


def _has_member(schema: CompiledSchema, kind: str, name: str) -> bool:
    return kind in schema.entities and schema.entities[kind].has_member(name)
