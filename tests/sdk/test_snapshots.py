"""The client warns if a snap token's snapshot was not used, and a cursor keeps the snapshot of its first page."""

from datetime import timedelta

from ringward_client import Relationship

OWNER = "document:plan#owner@user:kim"


async def test_a_replaced_snap_token_is_logged_once(authz, caplog):
    await authz.write(Relationship("document:memo", "owner", "user:ann", ends_at=timedelta(hours=1)))
    token = await authz.write(OWNER)
    assert await authz.check("user:kim", "view", "document:plan", snap_token=token)
    assert "newest state" not in caplog.text
    await authz.delete(OWNER, "document:memo#owner@user:ann")
    for _ in range(2):
        assert not await authz.check("user:kim", "view", "document:plan", snap_token=token)
    assert caplog.text.count("answered at the newest state") == 1


async def test_a_cursor_lists_revoked_ids_which_a_filter_removes(authz):
    grants = [f"document:{name}#owner@user:kim" for name in "ab"]
    await authz.write(*grants)
    first = await authz.entities_page("user:kim", "view", "document", size=1)
    await authz.delete(*grants)
    second = await authz.entities_page("user:kim", "view", "document", size=1, cursor=first.cursor)
    assert {*first.ids, *second.ids} == {"a", "b"}
    assert await authz.filter("user:kim", "view", second.ids, key="document:{}".format) == []
