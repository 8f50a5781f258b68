"""Waits out the read lease, for work that reports success from reads alone.

A read of rows can show a write that is not acknowledged yet, and that the checks of some node still lack. Work that
ends with a write needs no such wait, since the node waits before it answers that write.
"""

from __future__ import annotations

import grpc

from .errors import CallFailed
from .operations import Scope, new_call, read_policy
from .steps import Steps, retried


def wait_for_read_lease(scope: Scope) -> Steps[None]:
    """Wait until the exact answers of all nodes show whatever has been read so far."""
    try:
        yield from retried(new_call(scope, "/ringward.v1.Lease/Wait", "ringward.v1.WaitLease"), read_policy)
    except CallFailed as error:
        # Permify has no lease.
        if error.code is grpc.StatusCode.UNIMPLEMENTED:
            return
        text = f"cannot confirm that all nodes show the result, since the wait for the read lease failed: {error}"
        raise type(error)(text, error.code, error.reason, error.retry_after_s) from error
