"""Validates bearer tokens, and gets them from the application's function."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable

import grpc

from .errors import Unavailable

TokenFunction = Callable[[], str | Awaitable[str]]
"""Returns a token that is valid now. It is called for each attempt, so it should cache."""


def validated(token: object) -> str:
    """Return the token if it is valid.

    Otherwise raise TypeError or ValueError, whose message never quotes the token.
    """
    if not isinstance(token, str):
        raise TypeError(f"a token is a str, got {type(token).__name__}")
    if not (token.isascii() and token.isprintable()):
        raise ValueError("the token has characters that no token has, such as a line end")
    return token


def fetch_token(function: TokenFunction) -> str:
    """Call the function and return its token.

    Raises:
        Unavailable: The function raised an exception.
        TypeError: The function is asynchronous, or its result is no string.
        ValueError: The token is empty or has invalid characters.
    """
    try:
        token = function()
    except Exception as error:
        raise _outage(error) from error
    if inspect.iscoroutine(token):
        token.close()
        raise TypeError("the token function is asynchronous, which needs AsyncClient")
    return _required(token)


async def await_token(function: TokenFunction, timeout_s: float) -> str:
    """Return the token as ``fetch_token`` does, from a function that may be asynchronous.

    Raises Unavailable after the timeout, too.
    """
    try:
        async with asyncio.timeout(timeout_s) as limit:
            token = function()
            if inspect.isawaitable(token):
                token = await token
    except Exception as error:
        if limit.expired():
            text = f"the token function gave no token within {timeout_s:g} s"
            raise Unavailable(text, grpc.StatusCode.DEADLINE_EXCEEDED) from error
        raise _outage(error) from error
    return _required(token)


def _required(token: object) -> str:
    if token == "":
        raise ValueError("the token function returned an empty token")
    return validated(token)


def _outage(error: Exception) -> Unavailable:
    return Unavailable(f"the token function failed: {type(error).__name__}: {error}", grpc.StatusCode.UNAVAILABLE)
