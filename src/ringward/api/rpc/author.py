"""Names the author of the changes that the current call makes."""

from __future__ import annotations

from ringward.model.current_call import current_call
from ringward.model.history import CHANGE_REASON, UNKNOWN_AUTHOR, Author, decode_reason


def current_author() -> Author:
    """Return the caller, the request id and the reason of the current call.

    Raises as ``decode_reason``.
    """
    call = current_call()
    if call.headers is None:
        return UNKNOWN_AUTHOR
    # The name may come from a token's claim, which can hold NULs and lone surrogates.
    caller = call.caller.name.replace("\0", "?").encode(errors="replace").decode()
    reason = call.headers.header(CHANGE_REASON)
    return Author(caller, call.request_id, decode_reason(reason) if reason else "")
