"""Makes a change in one transaction with the calls of ``base.v1``, which are all that Permify has.

Data.Write cannot delete, and takes few rows. A bundle has neither limit, but its texts cannot spell every id and value,
and Permify does not check them against the schema.
"""

from __future__ import annotations

import re
from itertools import filterfalse

import grpc

from ringward.model.attributes import Attribute
from ringward.model.errors import InvalidRequest
from ringward.model.periods import ALWAYS
from ringward.proto.base.v1 import base_pb2
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.transfer.bans.stored_states import key_named_by
from ringward.tools.transfer.writing import TOO_MANY, BatchWriter, deletion_of, fits_any_bundle, write_items

_ROWS_PER_WRITE = 1000  # by default
_MAX_BUNDLE_BYTES = 4_000_000  # a server takes messages of 4 MiB
_PLAIN_ID = re.compile(r"[\w.+-]{1,128}|\*", re.ASCII)
_PLAIN_VALUE = re.compile(r"[\w ,.+/-]+(?<! )")  # Permify trims the text of a row


def commit_with_base_calls(node: NodeClient, change: PatternChange, *, is_validated: bool) -> str:
    """Make a change of exactly named rows, and return its snap token or raise CallFailed.

    Args:
        is_validated: Whether the latest schema is known to admit the written rows.
    """
    deleted = [*map(key_named_by, change.delete)]
    if not deleted and len(change.write) <= _ROWS_PER_WRITE:
        return _write(node, change)
    unfit = [*filterfalse(fits_any_bundle, deleted), *filterfalse(_has_text, change.write)]
    if unfit:
        fault = f"the target needs a bundle for that, which cannot spell {str(unfit[0])!r}"
    elif change.write and not is_validated:
        fault = "the target's schema cannot be compiled here"
    else:
        return _run_as_bundle(node, deletion_of(deleted), _writing_of(change))
    if not deleted:
        try:
            return _write(node, change)  # the target may have a higher limit
        except CallFailed as error:
            if error.reason != TOO_MANY:
                raise
    raise CallFailed(fault, grpc.StatusCode.FAILED_PRECONDITION)


def _write(node: NodeClient, change: PatternChange) -> str:
    return write_items(RetryingCaller(node), node.tenant, change.write, only_adds=True)


def _has_text(item: DataItem) -> bool:
    if not isinstance(item, Attribute):
        return item.period == ALWAYS and all(map(_PLAIN_ID.fullmatch, (item.key.entity_id, item.key.subject_id)))
    if not (_PLAIN_ID.fullmatch(item.entity_id) and _PLAIN_VALUE.fullmatch(str(item.value).partition(":")[2])):
        return False
    try:
        return Attribute.parse(str(item)) == item  # not so if an element of a list has a comma
    except InvalidRequest:
        return False


def _writing_of(change: PatternChange) -> base_pb2.Operation:
    return base_pb2.Operation(
        relationships_write=dict.fromkeys(str(item) for item in change.write if not isinstance(item, Attribute)),
        attributes_write=dict.fromkeys(str(item) for item in change.write if isinstance(item, Attribute)),
    )


def _run_as_bundle(node: NodeClient, *operations: base_pb2.Operation) -> str:
    if sum(each.ByteSize() for each in operations) > _MAX_BUNDLE_BYTES:
        raise CallFailed(f"their texts have over {_MAX_BUNDLE_BYTES} bytes", grpc.StatusCode.OUT_OF_RANGE)
    return BatchWriter(node).run_as_bundle(*(each for each in operations if each.ListFields()))
