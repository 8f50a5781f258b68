"""A snap token and a cursor see later revocations, and the client warns of a token that the node cannot use."""

from tests.support.permify import permify_token

OWNER = "document:plan#owner@user:kim"


async def test_a_replaced_snap_token_is_logged_once(authz, caplog):
    token = await authz.write(OWNER)
    assert await authz.check("user:kim", "view", "document:plan", snap_token=token)
    await authz.delete(OWNER)
    assert not await authz.check("user:kim", "view", "document:plan", snap_token=token)
    assert "newest state" not in caplog.text
    for _ in range(2):
        assert not await authz.check("user:kim", "view", "document:plan", snap_token=permify_token(700))
    assert caplog.text.count("answered at the newest state") == 1


async def test_a_cursor_lists_no_revoked_id(authz):
    grants = [f"document:{name}#owner@user:kim" for name in "abc"]
    await authz.write(*grants)
    first = await authz.entities_page("user:kim", "view", "document", size=1)
    await authz.delete(*grants[:2])
    second = await authz.entities_page("user:kim", "view", "document", size=1, cursor=first.cursor)
    assert [*first.ids, *second.ids] == ["a", "c"]
