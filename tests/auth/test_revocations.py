"""Only a key that has recently lost rights counts as revoked."""

from dataclasses import replace

import pytest

from ringward.auth.key_file import NamedKey
from ringward.auth.revocations import MAX_REVOCATION_AGE_S, Revocations
from ringward.model.caller import Role

KEY = NamedKey("app", b"digest", (Role.CHECK,), ("acme-*",))


@pytest.mark.parametrize(
    ("change", "names"),
    [
        ({"digest": b"another"}, ["app"]),
        ({"roles": (Role.READ,)}, ["app"]),
        ({"tenants": ("acme-1",)}, ["app"]),
        ({"roles": (Role.ADMIN,), "tenants": ("*",)}, []),
        ({"name": "renamed"}, []),
    ],
)
def test_a_changed_key_is_revoked_if_it_has_lost_rights(change, names):
    revocations = Revocations(lambda: 0.0)
    revocations.update(dropped=[KEY], current=[replace(KEY, **change)])
    revocations.note_rejection(KEY.digest)
    assert revocations.rejected_names(60) == names


def test_the_holder_of_a_revoked_key_becomes_a_stranger():
    now_s = 0.0
    revocations = Revocations(lambda: now_s)
    revocations.update(dropped=[KEY], current=[])
    revocations.note_rejection(KEY.digest)
    now_s = MAX_REVOCATION_AGE_S + 1
    revocations.note_rejection(KEY.digest)
    assert revocations.rejected_names(60) == []
