"""Suppresses the refusals of a node for which the caller has a fallback."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass

import grpc

from ringward.tools.client.connection import CallFailed


@dataclass(frozen=True, slots=True)
class _SuppressFailure(AbstractContextManager[object, bool]):
    matches: Callable[[CallFailed], bool]

    def __exit__(self, _type: object, error: object, _traceback: object) -> bool:
        return isinstance(error, CallFailed) and self.matches(error)


def if_implemented() -> _SuppressFailure:
    """Suppress the failure of a call that Permify lacks.

    A block that ends in ``return`` thus falls through to the code after it, which is the fallback.
    """
    return _SuppressFailure(lambda error: error.code is grpc.StatusCode.UNIMPLEMENTED)


def if_found() -> _SuppressFailure:
    """Suppress the failure of a call for something that does not exist."""
    return _SuppressFailure(lambda error: error.code is grpc.StatusCode.NOT_FOUND)


def unless_name_dropped() -> _SuppressFailure:
    """Suppress the failure of a read of stored rows whose filter has a name that a rename has dropped."""
    reasons = {"ERROR_CODE_RELATION_DEFINITION_NOT_FOUND", "ERROR_CODE_ATTRIBUTE_DEFINITION_NOT_FOUND"}
    return _SuppressFailure(lambda error: error.reason in reasons)


def if_schema_exists() -> _SuppressFailure:
    """Suppress the failure of a call for a tenant without a schema."""
    # Permify gives the reason only in the message.
    return _SuppressFailure(lambda error: "ERROR_CODE_SCHEMA_NOT_FOUND" in (error.reason or str(error)))
