"""Records which calls of a command are marked, and makes a node seem to give way."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple
from unittest.mock import patch

from ringward.tools.client.change_request import IMPORT
from ringward.tools.client.connection import NodeClient

GIVING_WAY = "giving way to checks"
STARTS_AGAIN = "lost its snapshot"
READ = "/ringward.v1.Relationships/Read"


class AnsweredCall(NamedTuple):
    method: str
    tuples: int
    is_marked: bool


@contextmanager
def answered_calls(batch_size: int | None = None) -> Iterator[list[AnsweredCall]]:
    """Yield the calls of this process. Answers to marked ones name this batch size, whatever checks the node has."""
    read_headers = NodeClient._read_headers
    calls = []

    def reading(node, call, headers):
        is_marked = ("ringward-background", "true") in node._metadata_of(call, "")
        tuples = call.request.relationships if call.method == IMPORT else getattr(call.request, "tuples", ())
        calls.append(AnsweredCall(call.method, len(tuples), is_marked))
        headers.pop("ringward-batch-size", None)
        if is_marked and batch_size:
            headers["ringward-batch-size"] = str(batch_size)
        read_headers(node, call, headers)

    with patch.object(NodeClient, "_read_headers", reading):
        yield calls


def marked_methods(calls: list[AnsweredCall]) -> set[str]:
    return {call.method for call in calls if call.is_marked}


def write_sizes(calls: list[AnsweredCall]) -> list[int]:
    return [call.tuples for call in calls if call.tuples]
