"""Reads the wildcard tuples of relations that declare ``@type:*``.

Stores know nothing of schemas, so to them ``user:*`` is a subject like any other. The engine asks for it with a second
read in the same batch, and lists it among the usersets of its relation: it is the set of all subjects of a type.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

from ringward.model.tuples import WILDCARD, SubjectRef
from ringward.schema.compiled import CompiledSchema
from ringward.storage.reads import EntityRead, Facts, Wanted

Read = Callable[[Sequence[EntityRead]], Awaitable[Sequence[Facts]]]
"""``GraphReader.read`` for one tenant at one snapshot."""


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class _WantedWithWildcards(Wanted):
    """A selection that also reads wildcards.

    Attributes:
        of_wildcard: What to read for the wildcard of the subject's type.
    """

    of_wildcard: Wanted


def with_wildcards(wanted: Wanted, relations: tuple[str, ...]) -> Wanted:
    """Return a selection that also reads the wildcards of these relations, which must be sorted."""
    if not relations:
        return wanted
    parts = (wanted.memberships, wanted.usersets, wanted.subjects, wanted.attributes)
    return _WantedWithWildcards(*parts, of_wildcard=Wanted(memberships=relations))


def wildcards_in(wanted: Wanted) -> tuple[str, ...]:
    """Return the relations whose wildcards a selection reads."""
    return wanted.of_wildcard.memberships if isinstance(wanted, _WantedWithWildcards) else ()


def wildcard_reader(read: Read, schema: CompiledSchema) -> Read:
    """Wrap a read function so that it also returns the selected wildcards."""
    return partial(_read_with_wildcards, read) if schema.wildcard_types else read


async def _read_with_wildcards(read: Read, reads: Sequence[EntityRead]) -> Sequence[Facts]:
    wildcard_reads = {
        number: EntityRead(entity_type, entity_id, SubjectRef(subject.type, WILDCARD), wanted.of_wildcard)
        for number, (entity_type, entity_id, subject, wanted) in enumerate(reads)
        if isinstance(wanted, _WantedWithWildcards)
    }
    found = list(await read([*reads, *wildcard_reads.values()]))
    for (number, asked), facts in zip(wildcard_reads.items(), found[len(reads) :], strict=True):
        if facts.memberships:
            usersets = found[number].usersets
            added = {relation: (asked.subject, *usersets.get(relation, ())) for relation in facts.memberships}
            found[number] = found[number]._replace(usersets={**usersets, **added})
    return found[: len(reads)]
