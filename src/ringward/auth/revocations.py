"""Remembers the keys that were recently removed or restricted, to tell locked-out applications from strangers."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from ringward.auth.key_file import NamedKey
from ringward.model.caller import TenantScope, granted_roles

MAX_REVOCATION_AGE_S = 3_600.0
"""After this time the holder of a revoked key counts as a stranger, who must not be able to raise an alarm."""


class _Revocation(NamedTuple):
    former_key: NamedKey
    at_s: float


class Revocations:
    """The recently revoked keys of a key file, by digest. It has no part in deciding who may call."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._revoked: dict[bytes, _Revocation] = {}
        self._rejected_at_s: dict[bytes, float] = {}

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._revoked and self._clock() - self._revoked[digest].at_s <= MAX_REVOCATION_AGE_S

    def update(self, *, dropped: Iterable[NamedKey], current: Iterable[NamedKey]) -> None:
        """Note a change of the file, and forget the keys that have their rights back.

        Args:
            dropped: The former entries that were removed or changed.
            current: All entries of the new file.
        """
        revoked = {digest: each for digest, each in self._revoked.items() if digest in self}
        revoked |= {key.digest: _Revocation(key, self._clock()) for key in dropped}
        for key in current:
            if key.digest in revoked and _has_rights_of(key, revoked[key.digest].former_key):
                del revoked[key.digest]
        self._revoked = revoked
        self._rejected_at_s = {digest: at_s for digest, at_s in self._rejected_at_s.items() if digest in revoked}

    def note_rejection(self, digest: bytes) -> None:
        """Note that a call with a key was rejected, if that key was recently revoked."""
        if digest in self:
            self._rejected_at_s[digest] = self._clock()

    def rejected_names(self, within_s: float) -> Sequence[str]:
        """Return the sorted names of the revoked keys that were rejected in the last ``within_s`` seconds."""
        since_s = self._clock() - within_s
        digests = (digest for digest, at_s in self._rejected_at_s.items() if at_s >= since_s)
        return sorted({self._revoked[digest].former_key.name for digest in digests})


def _has_rights_of(key: NamedKey, former: NamedKey) -> bool:
    tenants = TenantScope(key.tenants)
    return granted_roles(key.roles) >= granted_roles(former.roles) and all(each in tenants for each in former.tenants)
