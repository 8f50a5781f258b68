"""The handshake of every call between nodes: metadata by which each end proves that it knows the cluster key.

    caller    its address, cluster and protocols, a nonce, and an HMAC of the nonce
    callee    its address, cluster and protocols, and an HMAC of the same nonce and its address

The key itself is never sent, and either end refuses one that does not know it. Since protocol 2 the nonce names the
caller, the callee and the method. So an opening is of no use to a node that receives it and passes it on: others see
that it was not meant for them. A callee accepts each opening once (``UsedProofs``).

A node of protocol 1 takes such a nonce for random text, and sends one that is only that. A node that speaks both
accepts it; but nobody can make a nonce of protocol 2 look like one of protocol 1, since the HMAC covers all of it.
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

_NAMES_ITS_CALL = 2  # the first protocol whose nonces do
_NOT_A_NODE = "it does not open a call as a node of Ringward does"
_MAX_PROOFS = 65_536  # some 10 MB; 100 nodes bring about as many in ten hours
# The cost of scrypt: about 10 ms, once for a node, but for each guess of an attacker at a short key.
_ROUNDS = 2**12
_BLOCKS = 8
_LANES = 1


class ClusterKey:
    """The name and the secret of a cluster. Without a secret, any node that can connect passes the handshake.

    digest: identifies name and secret and reveals neither, so it may be sent and logged.
    """

    def __init__(self, secret: str = "", name: str = "") -> None:
        text = secret.encode(errors="surrogatepass")
        self._root = scrypt(text, salt=b"ringward cluster", n=_ROUNDS, r=_BLOCKS, p=_LANES)
        self.digest = self._of("digest", name)[:16]

    def __repr__(self) -> str:
        return f"<ClusterKey {self.digest}>"

    def caller_proof(self, nonce: str) -> str:
        """The proof of the caller for a nonce."""
        return self._of("asker", nonce)

    def callee_proof(self, nonce: str) -> str:
        """The proof of the callee for the same nonce; it can't repeat the caller's."""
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
    """The other node, which has passed. protocol: the version to speak with it."""

    address: str
    protocol: int


class _Nonce(NamedTuple):
    """A nonce of protocol 2. callee: comes last, as it may be any text that somebody has announced as an address."""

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
    """One node's end of the handshake. address: where its own peers reach it."""

    address: str
    key: ClusterKey
    protocols: Protocols

    def nonce(self, random: str, *, method: str, callee: str) -> str:
        """The nonce of one call. random: never used before. callee: the address that is called."""
        return str(_Nonce(random, method, self.address, callee)) if _names_calls(self.protocols) else random

    def request_metadata(self, nonce: str) -> Metadata:
        """The metadata of a request."""
        return (*self._about(), (_NONCE, nonce), (_PROOF, self.key.caller_proof(nonce)))

    def response_metadata(self, received: Mapping[str, str]) -> Metadata:
        """The metadata of the response to a request that has passed ``verify_caller``."""
        nonce = received.get(_NONCE, "")
        covered = _with_address(nonce, self.address) if _names_calls(self.protocols) and _Nonce.parse(nonce) else nonce
        return (*self._about(), (_PROOF, self.key.callee_proof(covered)))

    def verify_caller(self, received: Mapping[str, str], method: str, *, by_any_name: bool = False) -> HandshakeResult:
        """The caller. Raises PeerRefused, saying what differs; WrongKey if it is the key.

        by_any_name: the caller may know this node by another address than its own.
        """
        nonce = received.get(_NONCE, "")
        peer = self._verified(received, self.key.caller_proof(nonce))
        named = _Nonce.parse(nonce)
        if named is None:
            if peer.protocol >= _NAMES_ITS_CALL:
                raise PeerRefused(_NOT_A_NODE)
        elif (named.method, named.caller) != (method, peer.address):
            raise PeerRefused(f"{peer.address} calls {method} with what {named.caller} made for {named.method}")
        elif named.callee != self.address and not by_any_name:
            raise PeerRefused(f"{peer.address} has called {named.callee}, and this is {self.address}")
        return peer

    def verify_callee(self, received: Mapping[str, str], nonce: str) -> HandshakeResult:
        """The callee. Raises as ``verify_caller``."""
        address = received.get(_ADDRESS, "")
        theirs = _read_protocols(received.get(_PROTOCOLS, ""))
        covered = _with_address(nonce, address) if theirs and _names_calls(theirs) and _Nonce.parse(nonce) else nonce
        return self._verified(received, self.key.callee_proof(covered))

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
    """The newest proofs that callers have shown. Only those that passed ``Handshake.verify_caller`` belong here."""

    def __init__(self, most: int = _MAX_PROOFS) -> None:
        self._most = most
        self._known: set[str] = set()
        self._oldest_first: deque[str] = deque()

    def use(self, received: Mapping[str, str]) -> None:
        """Remember the proof of a request. Raises PeerRefused if it was used before."""
        proof = received.get(_PROOF, "")
        if proof in self._known:
            raise PeerRefused(f"{received.get(_ADDRESS, '')} opens a call with a nonce that was used before")
        if len(self._oldest_first) == self._most:
            self._known.remove(self._oldest_first.popleft())
        self._known.add(proof)
        self._oldest_first.append(proof)


def _names_calls(protocols: Protocols) -> bool:
    return protocols.highest >= _NAMES_ITS_CALL


def _with_address(nonce: str, callee: str) -> str:
    return f"{nonce}|{callee}"


def _read_protocols(text: str) -> Protocols | None:
    found = re.fullmatch(r"([0-9]{1,9})-([0-9]{1,9})", text, re.ASCII)
    return Protocols(int(found[1]), int(found[2])) if found else None
