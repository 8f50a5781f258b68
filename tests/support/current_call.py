"""Runs a part of a test as a call, the way that a transport would."""

from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from ringward.model.current_call import CurrentCall, current_call, set_call


@contextmanager
def in_call(*, left_s=None, **attributes):
    """Yields the call. Inside another one, it starts with the attributes of that."""
    outer = current_call()
    call = CurrentCall()
    vars(call).update(vars(outer), **attributes)
    if left_s is not None:
        call.set_deadline(left_s)
    set_call(call)
    try:
        yield call
    finally:
        set_call(outer)


def with_headers(**headers):
    """The headers of a request; ``_`` in a name stands for ``-``."""
    return SimpleNamespace(header={name.replace("_", "-"): value for name, value in headers.items()}.get)


@pytest.fixture
def client_call():
    """The whole test is one call without any header."""
    with in_call(headers=with_headers()) as call:
        yield call
