"""A FastAPI dependency that protects a route with a check."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from enum import Enum
from itertools import islice, product
from string import Formatter
from typing import Any

from fastapi import Depends, HTTPException, WebSocketException
from fastapi.dependencies.utils import request_params_to_args
from fastapi.requests import HTTPConnection

from .clients import AsyncClient
from .errors import InvalidReference, Unavailable
from .keys import id_text

log = logging.getLogger("ringward_client")

# The HTTP status, the WebSocket close code, and the text.
_FORBIDDEN = (403, 1008, "Forbidden")
_OUTAGE = (503, 1013, "Authorization is unavailable")
_LISTS = (list, tuple, set, frozenset)
_MAX_ENTITIES = 100  # that a request names by repeating a query parameter


class Guard:
    """Creates dependencies that protect routes.

    Args:
        client: Answers the checks. A test may replace the attribute of the same name.
        subject: A dependency that returns the caller's ``type:id``. A caller for whom it returns None gets 403.
    """

    def __init__(self, client: AsyncClient, *, subject: Callable[..., Any]) -> None:
        self.client = client
        self._subject = subject

    def require(self, permission: str, entity: str) -> Any:
        """Return a dependency that checks a permission, and whose value is the subject.

        It checks the values that the handler receives: ``/docs/07`` is ``document:7`` if the parameter is an int.
        It responds with 403 to a denial or an id that is invalid or missing, and with 503 in an outage. A WebSocket is
        closed with 1008 and 1013 instead.

        Args:
            entity: A template with path or query parameters, such as ``document:{name}``.
        """
        names = {re.split(r"[.[]", name)[0] for _, name, _, _ in Formatter().parse(entity) if name}

        async def dependency(request: HTTPConnection, subject: str = Depends(self._subject)) -> str:
            # A parameter can have several values. The handler may use any combination, so each must be allowed.
            choices = [*islice(product(*(_values_of(request, name) for name in names)), _MAX_ENTITIES + 1)]
            entities = {entity.format_map(dict(zip(names, values, strict=True))) for values in choices}
            try:
                is_allowed = bool(subject) and 0 < len(choices) <= _MAX_ENTITIES
                if is_allowed:
                    is_allowed = all([await self.client.check(subject, permission, each) for each in entities])
            except Unavailable as error:
                log.warning("authorization is unavailable: %s", error)
                raise _refusal(request, *_OUTAGE) from error
            except InvalidReference as error:
                log.info("refused a request: %s", error)
                is_allowed = False
            if not is_allowed:
                raise _refusal(request, *_FORBIDDEN)
            return subject

        return Depends(dependency)


def _refusal(request: HTTPConnection, status: int, close_code: int, text: str) -> Exception:
    return WebSocketException(close_code, text) if request.scope["type"] == "websocket" else HTTPException(status, text)


def _values_of(request: HTTPConnection, name: str) -> Collection[Any]:
    """Return the parsed values of a parameter.

    There are several if it is a list, or if two dependencies parse it differently. A value that does not parse stays as
    it is. It reaches no handler, since FastAPI responds with 422.
    """
    is_path = name in request.path_params
    given = request.path_params if is_path else request.query_params
    received = [
        value
        for dependant in _with_dependencies(_dependant_of(request))
        for value in _parsed(dependant.path_params if is_path else dependant.query_params, given, name)
    ]
    # If no handler reads this query parameter, the caller could name any entity in it and act on another.
    if not (is_path or received):
        raise KeyError(f"the guard needs {name!r}, which is no parameter of the route")
    items = (item for value in received for item in (value if isinstance(value, _LISTS) else [value]))
    parsed = {id_text(item): item.value if isinstance(item, Enum) else item for item in items if item is not None}
    return parsed.values() or ([given[name]] if is_path else request.query_params.getlist(name))


def _parsed(fields: Sequence[Any], given: Any, name: str) -> Iterator[Any]:
    """Yield what one function receives for a parameter, by itself or in a model; None if it is invalid."""
    values, _ = request_params_to_args(fields, given)
    for field in fields:
        value = values.get(field.name)
        if members := getattr(field.field_info.annotation, "model_fields", None):
            aliases = {key: each.validation_alias or each.alias or key for key, each in members.items()}
            yield from (getattr(value, key, None) for key, alias in aliases.items() if alias == name)
        elif (getattr(field, "validation_alias", None) or field.alias) == name:
            yield value


def _dependant_of(request: HTTPConnection) -> Any:
    """Return the tree of dependencies that FastAPI resolves for the request.

    For an included route, newer releases keep it in the request's scope instead of on the route.
    """
    included = request.scope.get("fastapi", {}).get("effective_route_context")
    return (included or request.scope["route"]).dependant


def _with_dependencies(dependant: Any) -> Iterator[Any]:
    yield dependant
    for each in dependant.dependencies:
        yield from _with_dependencies(each)
