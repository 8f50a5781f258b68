"""The listener of the peer port: encrypted or not, and where it listens."""

from __future__ import annotations

import pytest
import trustme

from ringward.cluster.invoker.results import NoAnswer
from ringward.model.errors import Unavailable
from tests.support.certificates import issue
from tests.support.peers import Certificates, FakeOwn, answered, ask, asking, request, serving

pytestmark = pytest.mark.usefixtures("carriers")


@pytest.fixture(scope="module")
def ca() -> trustme.CA:
    return trustme.CA()


@pytest.fixture(scope="module")
def other_ca() -> trustme.CA:
    return trustme.CA()


async def test_nodes_with_certificates_of_one_ca_connect(ca: trustme.CA) -> None:
    theirs, ours = Certificates(issue(ca), ca), Certificates(issue(ca), ca)
    async with serving(FakeOwn(), tls=theirs) as there, asking(tls=ours) as peers:
        assert await ask(peers, there.address) == answered(request())
        assert (await peers.fetch_node_info(there.address)).member.address == there.address


async def test_a_missing_or_untrusted_client_certificate_is_refused(ca: trustme.CA, other_ca: trustme.CA) -> None:
    own = FakeOwn()
    async with serving(own, tls=Certificates(issue(ca), ca)) as there:
        for leaf in (None, issue(other_ca)):
            async with asking(tls=Certificates(leaf, ca)) as peers:
                with pytest.raises(NoAnswer, match=f"{there.address} cannot be asked: UNAVAILABLE"):
                    await peers.fetch_node_info(there.address)
                with pytest.raises(NoAnswer, match=there.address):
                    await ask(peers, there.address)
    assert own.began == 0


async def test_an_untrusted_server_certificate_is_refused(ca: trustme.CA, other_ca: trustme.CA) -> None:
    own = FakeOwn()
    theirs, ours = Certificates(issue(other_ca), ca), Certificates(issue(ca), ca)
    async with serving(own, tls=theirs) as there, asking(tls=ours) as peers:
        with pytest.raises(NoAnswer, match=there.address):
            await ask(peers, there.address)
    assert own.began == 0


async def test_calls_between_tls_and_plaintext_nodes_fail(ca: trustme.CA) -> None:
    async with serving(FakeOwn(), tls=Certificates(issue(ca), ca)) as there, asking() as peers:
        with pytest.raises(NoAnswer, match=there.address):
            await ask(peers, there.address)
    async with serving(FakeOwn()) as there, asking(tls=Certificates(issue(ca), ca)) as peers:
        with pytest.raises(NoAnswer, match=there.address):
            await ask(peers, there.address)


async def test_a_port_in_use_is_named() -> None:
    async with serving(FakeOwn()) as there:
        with pytest.raises(Unavailable, match=f"cannot listen on {there.address}"):
            async with serving(FakeOwn(), port=there.port):
                pass
