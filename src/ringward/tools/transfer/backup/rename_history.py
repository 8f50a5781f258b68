"""Derives a tenant's renames from the texts of its schema versions, and refuses a restore that they would break.

A node stores each step of a rename in a transaction of its own. A restore that it refuses halfway would leave the
tenant at an old version of the file, which may ignore the tenant's bans. So the steps are tried here first.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import dropwhile

from ringward.model.errors import FailedPrecondition, InvalidSchema, LimitExceeded, NotFound
from ringward.model.renames.log import NO_RENAMES, RenameLog, RenameStep, name_in_use
from ringward.model.renames.names import DataName, NameUse, Rename
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.storage.base import SchemaRecord
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataPattern
from ringward.tools.client.pages import read_items
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.refusals import if_found

_CLAUSE = re.compile(r"renamed[ \t]+from")


def may_rename(text: str) -> bool:
    """Return whether a schema may have a ``renamed from`` clause, without compiling it."""
    return _CLAUSE.search(text) is not None


def renames_in(versions: Sequence[SchemaRecord], *, after: RenameLog = NO_RENAMES) -> RenameLog:
    """Return the log that a node has after it has stored some versions, which are given oldest first.

    Args:
        after: Its log before them.

    Raises:
        FailedPrecondition: A node would refuse one of the versions.
    """
    log = after
    for record in dropwhile(lambda each: not (after or may_rename(each.text)), versions):
        with suppress(InvalidSchema, LimitExceeded):  # a text that Permify or an earlier release stored
            if step := log.step_to(record.version, compile_schema(record.text)):
                log = log.followed_by(step)
    return log


def renames_of(log: RenameLog) -> set[Rename]:
    """Return every rename that has ever been live."""
    return {rename for step in log.steps for rename in step.live}


def planned_steps(node: NodeClient, stored: Sequence[SchemaRecord], added: Sequence[SchemaRecord]) -> list[RenameStep]:
    """Return the steps that appending versions to the tenant's stored ones takes.

    Raises:
        UnusableFile: The node would refuse one of them.
    """
    before = renames_in(stored)
    try:
        steps = [*renames_in(added, after=before).steps[len(before.steps) :]]
        emptied: set[DataName] = set()
        for step in steps:
            for change in step.filled:
                if stored and change.name not in emptied and _has_rows(node, change.name):
                    raise name_in_use(change)
            emptied.update(change.name for change in step.dropped)
    except FailedPrecondition as error:
        raise UnusableFile(
            f"the schema versions of the file don't fit tenant {node.tenant!r}: {error}",
            "nothing was imported; import into a new tenant, or choose --schema keep",
        ) from error
    return steps


def with_clauses_of(steps: Sequence[RenameStep], *, stored: CompiledSchema, latest: CompiledSchema) -> CompiledSchema:
    """Return the latest schema with a clause for each stored name whose rows the steps move to another name.

    Those rows are no orphans, although a schema after the rename no longer says so.
    """
    moved = NO_RENAMES.followed_by(*steps).successors().names
    candidates = (
        Rename(entity_type, old, new, is_attribute)
        for (entity_type, old), new in moved.items()
        for is_attribute in (False, True)
    )
    finished = {
        rename
        for rename in candidates
        if (rename.declared_in(stored), rename.declared_in(latest)) == ([rename.old], [rename.new])
        and not any((each.entity_type, each.new) == (rename.entity_type, rename.old) for each in stored.renames)
    }
    return replace(latest, renames=tuple(sorted({*latest.renames, *finished})))


def ensure_takes_names(stored: Sequence[SchemaRecord], exported: Sequence[SchemaRecord]) -> None:
    """Raise UnusableFile if a tenant that keeps its schema is on the other side of a rename than an export.

    It would reject the renamed rows, which may be bans, and take all others.
    """
    log = renames_in(stored)
    renames = renames_of(log) | renames_of(renames_in(exported))
    if not renames:
        return
    ours, theirs = (compile_schema(versions[-1].text) for versions in (stored, exported))
    for rename in sorted(renames):
        taken = set(_valid_names(ours, rename))
        if taken and (lacking := set(_valid_names(theirs, rename)) - taken):
            name = lacking.pop()
            problem = f"the file has {rename.pattern(name)}, which the tenant's schema lacks"
            try:
                log.ensure_not_dropped(rename.uses(name))
            except NotFound:
                problem += f" since the rename of {rename} has ended"
            advice = f"write a schema with `{rename.new} … renamed from {rename.old}` first, which takes both names"
            raise UnusableFile(problem, f"nothing was imported; {advice}, or import into a new tenant")


def _valid_names(schema: CompiledSchema, rename: Rename) -> Iterator[str]:
    for name in (rename.old, rename.new):
        declared = schema.new_names.name(rename.entity_type, name)
        if schema.declares(rename.entity_type, declared, is_attribute=rename.is_attribute):
            yield name


def _has_rows(node: NodeClient, name: DataName) -> bool:
    pattern = {
        NameUse.RELATION: DataPattern(name.entity_type, relation=name.name),
        NameUse.USERSET: DataPattern(subject_type=name.entity_type, subject_relation=name.name),
        NameUse.ATTRIBUTE: DataPattern(name.entity_type, attribute=name.name),
    }[name.use]
    with if_found():  # not if the name is dropped
        return any(read_items(node, pattern, page_size=1))
    return False
