"""Keeps the repairs of earlier releases from deleting a row's twin during a rename.

An outbox, and ``ringward reconcile``, delete the stored rows that the application lacks. Up to 0.8.0 they take a twin
for such a row, and deleting it would lift the ban under both names. They name themselves in the reason of the change.

The application of such a client has the old names. So if a row is really gone, the repair deletes it under those.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.api.headers import KNOWS_RENAMES
from ringward.api.rpc.author import current_author
from ringward.model.attributes import EntityAttribute
from ringward.model.current_call import current_call
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.renames.names import NameTranslation
from ringward.model.tuples import RelationTuple
from ringward.schema.compiled import CompiledSchema
from ringward.storage.reads import AttributeFilter, DataFilter

_REASONS_OF_REPAIRS = ("outbox", "reconciliation")


def ensure_no_twin_deleted(schema: CompiledSchema, deletes: Sequence[DataFilter]) -> None:
    """Raise InvalidRequest if an earlier release's repair deletes a row under a new name, but not under the old ones.

    Its client then sends the other rows without that one.
    """
    if not schema.renames or current_author().reason not in _REASONS_OF_REPAIRS:
        return
    headers = current_call().headers
    if headers is not None and headers.header(KNOWS_RENAMES):
        return
    old_names = NameTranslation({(each.entity_type, each.new): each.old for each in schema.renames})
    deleted = set(_keys_of(deletes))
    for key in sorted(deleted, key=str):
        if isinstance(key, RelationTuple):
            is_gone = old_names.relation_tuple(key) in deleted
        else:
            is_gone = key._replace(name=old_names.name(key.entity_type, key.name)) in deleted
        if not is_gone:
            raise InvalidRequest(
                f"{key} has the new name of a rename, and deleting it would delete the old name's row too; this client"
                " does not know renames, so upgrade it",
                ErrorCode.VALIDATION,
            )


def _keys_of(deletes: Sequence[DataFilter]) -> Iterator[RelationTuple | EntityAttribute]:
    """Yield the rows that filters name exactly, as those of a repair do."""
    for where in deletes:
        if isinstance(where, RelationTuple):
            yield where
        elif isinstance(where, AttributeFilter):
            yield from (
                EntityAttribute(where.entity_type, each, name) for each in where.entity_ids for name in where.names
            )
