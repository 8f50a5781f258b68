"""A FastAPI dependency that protects a route with a check."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from typing import Any

from fastapi import Depends, HTTPException, Request

from .clients import AsyncClient
from .errors import CallFailed, InvalidReference, Unavailable

log = logging.getLogger("ringward_client")

_INVALID_ID = re.compile(r"invalid (Entity|Subject)\.Id: ")  # the contract has no error code for it


class Guard:
    """Makes dependencies for routes. subject: a dependency that returns the caller's ``type:id``."""

    def __init__(self, client: AsyncClient, *, subject: Callable[..., Any]) -> None:
        self._client = client
        self._subject = subject

    def require(self, permission: str, entity: str) -> Any:
        """Return a dependency whose value is the subject. entity: with path parameters, as ``document:{name}``.

        It responds with 403 to a denial or an invalid id, and with 503 in an outage.
        """

        async def dependency(request: Request, subject: str = Depends(self._subject)) -> str:
            try:
                is_allowed = await self._client.check(subject, permission, entity.format_map(request.path_params))
            except Unavailable as error:
                log.warning("authorization is unavailable: %s", error)
                raise HTTPException(503, "Authorization is unavailable") from error
            except (InvalidReference, CallFailed) as error:
                if isinstance(error, CallFailed) and not _INVALID_ID.search(str(error)):
                    raise
                log.info("refused a request: %s", error)
                is_allowed = False
            if not is_allowed:
                raise HTTPException(403, "Forbidden")
            return subject

        return Depends(dependency)
