"""The handshake authenticates both nodes and negotiates a protocol version."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.cluster.peers.handshake import (
    ClusterKey,
    Handshake,
    HandshakeResult,
    UsedProofs,
    WrongKey,
    is_same,
)
from ringward.cluster.peers.node_info import PROTOCOLS, PeerRefused, Protocols

KEY = ClusterKey("the secret", "orders")
HERE = Handshake("here:5000", KEY, PROTOCOLS)
THERE = Handshake("there:5000", KEY, PROTOCOLS)
METHOD = "/peer/Ask"
protocols = st.builds(lambda lowest, more: Protocols(lowest, lowest + more), st.integers(1, 9), st.integers(0, 9))


def calling(callee: str = "there:5000", *, caller: Handshake = HERE, random: str = "n1") -> tuple[str, dict[str, str]]:
    """The nonce and the opening of a call."""
    nonce = caller.nonce(random, method=METHOD, callee=callee)
    return nonce, dict(caller.request_metadata(nonce))


def test_handshake_succeeds_within_a_cluster() -> None:
    nonce, opening = calling()
    assert THERE.verify_caller(opening, METHOD) == HandshakeResult("here:5000", 2)
    assert HERE.verify_callee(dict(THERE.response_metadata(opening)), nonce) == HandshakeResult("there:5000", 2)


def test_both_ends_detect_a_wrong_key() -> None:
    stranger = Handshake("there:5000", ClusterKey("another secret", "orders"), PROTOCOLS)
    nonce, opening = calling()
    with pytest.raises(WrongKey, match="here:5000 and there:5000 have different cluster keys"):
        stranger.verify_caller(opening, METHOD)
    with pytest.raises(WrongKey, match="there:5000 and here:5000 have different cluster keys"):
        HERE.verify_callee(dict(stranger.response_metadata(opening)), nonce)


def test_an_empty_key_does_not_match_a_set_key() -> None:
    with pytest.raises(WrongKey):
        Handshake("there:5000", ClusterKey("", "orders"), PROTOCOLS).verify_caller(calling()[1], METHOD)


def test_another_cluster_of_the_same_key_is_named() -> None:
    other = ClusterKey("the secret", "invoices")
    with pytest.raises(PeerRefused, match=f"here:5000 is of cluster {KEY.digest}, .* of cluster {other.digest}"):
        Handshake("there:5000", other, PROTOCOLS).verify_caller(calling()[1], METHOD)


def test_protocols_without_a_common_number_are_named() -> None:
    future = Handshake("there:5000", KEY, Protocols(3, 4))
    with pytest.raises(PeerRefused, match="here:5000 speaks peer protocol 2, there:5000 speaks 3 to 4"):
        future.verify_caller(calling()[1], METHOD)


def test_a_newer_release_negotiates_a_common_protocol() -> None:
    next_release = Handshake("there:5000", KEY, Protocols(2, 3))
    nonce, opening = calling()
    assert next_release.verify_caller(opening, METHOD).protocol == 2
    assert HERE.verify_callee(dict(next_release.response_metadata(opening)), nonce).protocol == 2
    assert next_release.verify_caller(calling(caller=next_release)[1], METHOD).protocol == 3


def test_a_proof_is_bound_to_callee_and_method() -> None:
    _, opening = calling("stranger:5000")
    with pytest.raises(PeerRefused, match="here:5000 has called stranger:5000, and this is there:5000"):
        THERE.verify_caller(opening, METHOD)
    assert THERE.verify_caller(opening, METHOD, by_any_name=True).address == "here:5000"
    with pytest.raises(PeerRefused, match=f"here:5000 calls /peer/Stop with what here:5000 made for {METHOD}"):
        THERE.verify_caller(calling()[1], "/peer/Stop")


def test_the_caller_address_cannot_be_tampered_with() -> None:
    with pytest.raises(PeerRefused, match="with what here:5000 made"):
        THERE.verify_caller(calling()[1] | {"ringward-address": "stranger:5000"}, METHOD)


def test_the_callee_address_cannot_be_tampered_with() -> None:
    nonce, opening = calling("stranger:5000")
    answer = dict(THERE.response_metadata(opening))
    with pytest.raises(WrongKey):
        HERE.verify_callee(answer | {"ringward-address": "stranger:5000"}, nonce)


def test_a_separator_in_the_callee_address_is_refused() -> None:
    for callee in ("there:5000|x", "x|there:5000", "|there:5000"):
        with pytest.raises(PeerRefused):
            THERE.verify_caller(calling(callee)[1], METHOD)


@pytest.mark.parametrize(("spoken", "reason"), [("2-2", "as a node of Ringward does"), ("1-1", "peer protocol 1,")])
def test_a_nonce_not_bound_to_the_call_is_refused(spoken: str, reason: str) -> None:
    with pytest.raises(PeerRefused, match=reason):
        THERE.verify_caller(dict(HERE.request_metadata("only random")) | {"ringward-protocols": spoken}, METHOD)


def test_a_recent_proof_cannot_be_replayed() -> None:
    used = UsedProofs(limit=2)
    first, second, third = (calling(random=random)[1] for random in "123")
    used.use(first)
    with pytest.raises(PeerRefused, match="here:5000 opens a call with a nonce that was used before"):
        used.use(first)
    used.use(second)
    used.use(third)
    used.use(first)


@given(protocols, protocols)
def test_both_ends_come_to_the_same_protocol(ours: Protocols, theirs: Protocols) -> None:
    both = {*range(ours.lowest, ours.highest + 1)} & {*range(theirs.lowest, theirs.highest + 1)}
    assert ours.common_with(theirs) == theirs.common_with(ours) == max(both, default=None)


@pytest.mark.parametrize("spoken", ["", "1", "1-", "one-two", "1-1-1", "-1-1", "1-99999999999", "\u0661-\u0661"])
def test_a_malformed_protocol_range_is_refused(spoken: str) -> None:
    opening = calling()[1] | {"ringward-protocols": spoken}
    with pytest.raises(PeerRefused, match="as a node of Ringward does"):
        THERE.verify_caller(opening, METHOD)


def test_incomplete_handshake_metadata_is_refused() -> None:
    _, opening = calling()
    for name in opening:
        with pytest.raises(PeerRefused):
            THERE.verify_caller({each: value for each, value in opening.items() if each != name}, METHOD)


def test_reflected_and_replayed_responses_are_refused() -> None:
    nonce, opening = calling()
    with pytest.raises(WrongKey):
        HERE.verify_callee(opening, nonce)
    with pytest.raises(WrongKey):
        HERE.verify_callee(dict(THERE.response_metadata(opening)), calling(random="n2")[0])


def test_neither_secret_nor_name_can_be_seen() -> None:
    _, opening = calling()
    shown = f"{opening}{THERE.response_metadata(opening)}{KEY!r}{HERE!r}"
    assert "the secret" not in shown
    assert "orders" not in shown


@pytest.mark.extended
@settings(max_examples=20, deadline=None)  # a guess is meant to cost something
@given(st.text(), st.text(), st.text(), st.text())
def test_digests_are_equal_where_secret_and_name_are(secret: str, name: str, other: str, other_name: str) -> None:
    same = (secret, name) == (other, other_name)
    assert (ClusterKey(secret, name).digest == ClusterKey(other, other_name).digest) is same


def test_comparison_accepts_lone_surrogates() -> None:
    assert not is_same("\udc00", "a")
    assert is_same("a", "a")
