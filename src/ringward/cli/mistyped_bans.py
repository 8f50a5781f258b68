"""Refuses a list in a command's text that looks mistyped, such as ``no, se``, if its attribute may be a ban."""

from __future__ import annotations

from collections.abc import Iterable

import click
import grpc

from ringward.model.attributes import Attribute, list_warning
from ringward.model.errors import AuthzError
from ringward.schema.admission import altered_ban_fault
from ringward.schema.compiler import compile_schema
from ringward.schema.restrictions import Restrictions
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.transfer.backup.catalog import read_text

literal_values_option = click.option(
    "--literal-values", is_flag=True, help="Take a value that looks mistyped, such as the list 'a, b', even in a ban."
)


def refuse_mistyped_bans(node: NodeClient, items: Iterable[object], *, version: str = "") -> None:
    """Raise a usage error for the first such list. The schema is read only if a list looks mistyped.

    Args:
        version: The schema version under which the items count; by default the latest.
    """
    mistyped = [item for item in items if isinstance(item, Attribute) and item.value.mistyped_list()]
    restrictions = _restrictions_of(node, version) if mistyped else None
    for item in mistyped:
        if restrictions is None or restrictions.may_be_ban(item):
            raise click.UsageError(altered_ban_fault(list_warning(item), option="--literal-values"))


def _restrictions_of(node: NodeClient, version: str) -> Restrictions | None:
    """Return None if the schema cannot be read or compiled here, so that any attribute may be a ban."""
    try:
        return Restrictions(compile_schema(read_text(node, version)))
    except AuthzError, NotPrintable:
        return None
    except CallFailed as error:
        if error.code is not grpc.StatusCode.PERMISSION_DENIED:
            raise
        return None
