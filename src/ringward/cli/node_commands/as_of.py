"""Defines ``--as-of``, which makes a command answer for a past moment."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from functools import wraps
from typing import Any

import click

from ringward.api.rest.json_form import to_object
from ringward.cli.arguments import TextForm, moment_of, parse_past_time
from ringward.cli.ignored_options import given_flags
from ringward.cli.node_commands.output import replacement_field
from ringward.model.errors import InvalidRequest
from ringward.model.snapshot import decode_snap_token
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.past import PastClient

_AT = {"at", "snap_token"}  # the names that commands give to the value of --at


def as_of_option(command: Callable[..., None]) -> Callable[..., None]:
    """Add --as-of to the callback of a ``ClientCommand``, whose ``node`` is then a PastClient."""

    @wraps(command)
    def with_moment(node: NodeClient, as_of: datetime | str | None, **given: Any) -> None:
        if as_of is None:
            command(node, **given)
            return
        if given_flags(click.get_current_context()) & _AT:
            raise click.UsageError("--at and --as-of cannot be combined; --as-of also takes a snap token")
        command(PastClient(node, as_of), **given)

    option = click.option(
        "--as-of",
        type=TextForm(_parse_moment, "moment"),
        metavar="TIME|DURATION|TOKEN",
        help="Answer for this past moment, or fail if its state is gone; 2h is two hours ago. Needs the role insight.",
    )
    return option(with_moment)


def state_fields(node: NodeClient) -> dict[str, Any]:
    """Return the JSON fields that say which state the answers so far are of: a past moment, or not the token's."""
    if isinstance(node, PastClient) and node.moment is not None:
        return {"as_of": to_object(node.moment)}
    return replacement_field(node.deviations.is_token_replaced)


def _parse_moment(text: str) -> datetime | str:
    """Parse a time or a duration before now, or return the text unchanged if it is a snap token."""
    with suppress(InvalidRequest):
        return moment_of(parse_past_time(text))
    with suppress(InvalidRequest):
        decode_snap_token(text)
        return text
    raise InvalidRequest(
        f"expected a time such as 2026-12-01T09:00Z, a duration such as 2h, or a snap token, got {text!r}"
    )
