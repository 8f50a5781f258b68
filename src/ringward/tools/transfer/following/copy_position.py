"""Keeps the snap token from which a copy of changes resumes, and moves it back if the target loses writes.

A failover may outlast the copy's retries, or come between two runs. So a run saves its receipts when it ends, and a run
that resumes from the same token tests them first.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from ringward.sdk.errors import is_lost_token
from ringward.text.limits import parse_json
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.transfer.ledger import WriteLedger, WriteReceipt, WritesLost, WritesUnverified
from ringward.tools.transfer.state_files import save_state, state_file

_log = logging.getLogger(__name__)

_COMPARE = "confirm the copy with `ringward compare`"


class CopyPosition:
    """How far the changes of a source have been copied.

    Args:
        ledger: Has the writes to the target. Its positions are tokens of the source.

    Attributes:
        token: The source's snap token up to which the target has all changes; empty if the source has lost it.
        has_unverified: Whether the target may have lost writes of the last run, which are not copied again.
    """

    def __init__(self, target: NodeClient, ledger: WriteLedger, token: str) -> None:
        self.token = token
        self.has_unverified = False
        self._ledger = ledger
        self._file = state_file(("copy", target.address, target.tenant))

    @contextmanager
    def verified(self) -> Iterator[None]:
        """Verify the last run's writes before the block, and all writes after it, also after Ctrl-C.

        Raises:
            CallFailed: The target cannot be asked, or has lost writes, in which case ``token`` has moved back.
        """
        self._resume()
        start = self.token
        try:
            try:
                yield
            except KeyboardInterrupt:
                self._verify_if_reachable()
                raise
            self._ledger.verify()
        except WritesLost as error:
            self._move_back(error)
            advice = f"go on with the --since above to copy that again, and {_COMPARE}"
            raise CallFailed(f"{error}; {advice}", error.code) from error
        except CallFailed as error:
            if not is_lost_token(error):
                raise
            self.token = ""
            advice = (
                "the copy may keep grants that the source has lost; find them with `ringward compare`, or copy anew"
            )
            raise CallFailed(f"{error}; {advice}", error.code) from error
        finally:
            # Without progress, the next run may get the same token as this one, and needs the same receipts.
            if self._ledger.position != start:
                # A script may resume from the last change that was printed, and not from a token that has moved back.
                tokens = [self.token, self._ledger.position]
                save_state(self._file, {"tokens": tokens, "receipts": self._ledger.receipts})

    def advance(self, token: str) -> None:
        """Record that the changes up to a token are copied."""
        self.token = token
        self._ledger.position = token

    def _resume(self) -> None:
        with suppress(OSError, ValueError, KeyError, TypeError):
            saved = parse_json(self._file.read_text("utf-8"))
            if self.token in saved["tokens"]:
                self._ledger.receipts = [WriteReceipt(*each) for each in saved["receipts"]]
        self.advance(self.token)
        try:
            self._ledger.verify()
        except WritesUnverified as error:
            # The source has probably collected these changes too, so that going back would end the copy for good.
            _log.warning(f"{error}; {_COMPARE}")
            self.has_unverified = True
            self._ledger.receipts = []
        except WritesLost as error:
            if not error.receipts:
                raise
            _log.warning(f"{error}; their changes are copied again")
            self._move_back(error)
            self.advance(self.token)
            del self._ledger.receipts[self._ledger.receipts.index(error.receipts[0]) :]

    def _move_back(self, loss: WritesLost) -> None:
        if loss.receipts:
            self.token = loss.receipts[0].position

    def _verify_if_reachable(self) -> None:
        try:
            self._ledger.verify(retries=False)
        except WritesLost:
            raise
        except CallFailed as error:
            _log.warning(f"the last writes are not verified until the copy is resumed: {error}")
