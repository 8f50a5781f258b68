"""Authenticates each call between nodes, with metadata by which both ends prove that they know the cluster key.

    caller    its address, cluster and protocols, a nonce, and an HMAC of the nonce
    callee    its address, cluster and protocols, and an HMAC of the same nonce and its address

The key itself is never sent, and each end refuses a node that does not know it. The nonce names the caller, the
callee and the method. So a node cannot relay a handshake that it has received: others see that it was not meant for
them. To prevent replays, a callee accepts each handshake only once (``UsedProofs``).
"""

from __future__ import annotations

import hmac
import re
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import scrypt
from typing import NamedTuple

from ringward.cluster.peers.node_info import PeerRefused, Protocols

Metadata = tuple[tuple[str, str], ...]

_ADDRESS = "ringward-address"
_CLUSTER = "ringward-cluster"
_PROTOCOLS = "ringward-protocols"
_NONCE = "ringward-nonce"
_PROOF = "ringward-proof"

_NOT_A_NODE = "it does not open a call as a node of Ringward does"
_MAX_PROOFS = 65_536  # some 10 MB; 100 nodes bring about as many in ten hours
# The cost of scrypt: about 10 ms, once for a node, but for each guess of an attacker at a short key.
_SCRYPT_N = 2**12
_SCRYPT_R = 8
_SCRYPT_P = 1


class ClusterKey:
    """The name and the secret of a cluster.

    Without a secret, any node that can connect passes the handshake.

    Attributes:
        digest: Identifies name and secret and reveals neither, so it may be sent and logged.
    """

    def __init__(self, secret: str = "", name: str = "") -> None:
        text = secret.encode(errors="surrogatepass")
        self._root = scrypt(text, salt=b"ringward cluster", n=_SCRYPT_N, r=_SCRYPT_R, p=_SCRYPT_P)
        self.digest = self._of("digest", name)[:16]

    def __repr__(self) -> str:
        return f"<ClusterKey {self.digest}>"

    def caller_proof(self, nonce: str) -> str:
        """Return the caller's proof for a nonce."""
        return self._of("asker", nonce)

    def callee_proof(self, nonce: str) -> str:
        """Return the callee's proof for a nonce, which differs from the caller's so that it cannot be an echo."""
        return self._of("answerer", nonce)

    def _of(self, purpose: str, text: str) -> str:
        return hmac.digest(self._root, f"{purpose}:{text}".encode(errors="surrogatepass"), "sha256").hex()


def is_same(received: str, expected: str) -> bool:
    """Compare in constant time."""
    return hmac.compare_digest(received.encode(errors="surrogatepass"), expected.encode())


class WrongKey(PeerRefused):
    """The other node has another cluster key."""


@dataclass(frozen=True, slots=True)
class HandshakeResult:
    """The other node, after it has passed the handshake.

    Attributes:
        protocol: The protocol version to speak with it.
    """

    address: str
    protocol: int


class _Nonce(NamedTuple):
    """The parts of a nonce.

    ``callee`` comes last because it may contain the separator: it is whatever was announced as an address.
    """

    random: str
    method: str
    caller: str
    callee: str

    def __str__(self) -> str:
        return "|".join(self)

    @classmethod
    def parse(cls, text: str) -> _Nonce | None:
        parts = text.split("|", 3)
        return cls(*parts) if len(parts) == len(cls._fields) else None


@dataclass(frozen=True, slots=True)
class Handshake:
    """One node's end of the handshake.

    Attributes:
        address: Where the node's peers reach it.
    """

    address: str
    key: ClusterKey
    protocols: Protocols

    def nonce(self, random: str, *, method: str, callee: str) -> str:
        """Return the nonce for one call.

        Args:
            random: A text that was never used before.
            callee: The address that is called.
        """
        return str(_Nonce(random, method, self.address, callee))

    def request_metadata(self, nonce: str) -> Metadata:
        """Return the metadata of a request."""
        return (*self._about(), (_NONCE, nonce), (_PROOF, self.key.caller_proof(nonce)))

    def response_metadata(self, received: Mapping[str, str]) -> Metadata:
        """Return the metadata of the response to a request that has passed ``verify_caller``."""
        signed = _with_address(received.get(_NONCE, ""), self.address)
        return (*self._about(), (_PROOF, self.key.callee_proof(signed)))

    def verify_caller(self, received: Mapping[str, str], method: str, *, by_any_name: bool = False) -> HandshakeResult:
        """Verify the metadata of a request, and return the caller.

        Args:
            by_any_name: Whether the caller may know this node by another address than its own.

        Raises:
            PeerRefused: With what differs; the subclass WrongKey if that is the key.
        """
        nonce = received.get(_NONCE, "")
        peer = self._verified(received, self.key.caller_proof(nonce))
        named = _Nonce.parse(nonce)
        if named is None:
            raise PeerRefused(_NOT_A_NODE)
        if (named.method, named.caller) != (method, peer.address):
            raise PeerRefused(f"{peer.address} calls {method} with what {named.caller} made for {named.method}")
        if named.callee != self.address and not by_any_name:
            raise PeerRefused(f"{peer.address} has called {named.callee}, and this is {self.address}")
        return peer

    def verify_callee(self, received: Mapping[str, str], nonce: str) -> HandshakeResult:
        """Verify the metadata of a response, and return the callee.

        Raises as ``verify_caller``.
        """
        signed = _with_address(nonce, received.get(_ADDRESS, ""))
        return self._verified(received, self.key.callee_proof(signed))

    def _about(self) -> Metadata:
        spoken = f"{self.protocols.lowest}-{self.protocols.highest}"
        return ((_ADDRESS, self.address), (_CLUSTER, self.key.digest), (_PROTOCOLS, spoken))

    def _verified(self, received: Mapping[str, str], proof: str) -> HandshakeResult:
        theirs = _read_protocols(received.get(_PROTOCOLS, ""))
        if theirs is None:
            raise PeerRefused(_NOT_A_NODE)
        address = received.get(_ADDRESS, "")
        if not is_same(received.get(_PROOF, ""), proof):
            raise WrongKey(f"{address} and {self.address} have different cluster keys")
        cluster = received.get(_CLUSTER, "")
        if not is_same(cluster, self.key.digest):
            raise PeerRefused(f"{address} is of cluster {cluster}, {self.address} of cluster {self.key.digest}")
        protocol = self.protocols.common_with(theirs)
        if protocol is None:
            raise PeerRefused(f"{address} speaks peer protocol {theirs}, {self.address} speaks {self.protocols}")
        return HandshakeResult(address, protocol)


class UsedProofs:
    """Remembers the most recent proofs of callers, to detect replays.

    Give it only proofs that have passed ``Handshake.verify_caller``.
    """

    def __init__(self, limit: int = _MAX_PROOFS) -> None:
        self._limit = limit
        self._known: set[str] = set()
        self._oldest_first: deque[str] = deque()

    def use(self, received: Mapping[str, str]) -> None:
        """Remember the proof of a request, or raise PeerRefused if it was used before."""
        proof = received.get(_PROOF, "")
        if proof in self._known:
            raise PeerRefused(f"{received.get(_ADDRESS, '')} opens a call with a nonce that was used before")
        if len(self._oldest_first) == self._limit:
            self._known.remove(self._oldest_first.popleft())
        self._known.add(proof)
        self._oldest_first.append(proof)


def _with_address(nonce: str, callee: str) -> str:
    return f"{nonce}|{callee}"


def has_handshake(received: Mapping[str, str]) -> bool:
    """Return whether metadata claims to come from a node."""
    return _PROTOCOLS in received


def _read_protocols(text: str) -> Protocols | None:
    found = re.fullmatch(r"([0-9]{1,9})-([0-9]{1,9})", text, re.ASCII)
    return Protocols(int(found[1]), int(found[2])) if found else None
