"""Defines the responses of the REST framework's guards to an outage and to a row that the user may not view."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from django.http import Http404
from rest_framework.exceptions import APIException, NotFound

from ..errors import Unavailable
from .backend import OUTAGE

log = logging.getLogger("ringward_client")


class AuthorizationUnavailable(APIException):  # type: ignore[misc]  # the framework has no types
    """The response to an outage."""

    status_code = 503
    default_detail = OUTAGE
    default_code = "authorization_unavailable"


class HiddenRow(NotFound, Http404):  # type: ignore[misc]
    """The 404 for a row that the user may not view, which looks like that of an absent row.

    It has both base classes, since applications catch Http404, and the browsable API only NotFound.
    """

    def __init__(self, model: type) -> None:
        self.args = (f"No {model.__name__} matches the given query.",)  # the framework shows those of an Http404
        super().__init__(*self.args)


@contextmanager
def responding_to_outages() -> Iterator[None]:
    """Turn ``Unavailable`` into a response."""
    try:
        yield
    except Unavailable as error:
        log.warning("authorization is unavailable: %s", error)
        raise AuthorizationUnavailable from error
