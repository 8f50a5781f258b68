"""Searches and their pages."""

from __future__ import annotations

from tests.api.rest.authzen.pdp import ask, entity

ARCHIVED = entity("record:record-2", status="archived")
ADMIN = entity("user:bob", role="admin")


async def test_the_certification_searches(pdp):
    readers = await pdp.ok("search/subject", ask("user:ignored", "read", "record:record-1"))
    assert readers == {"results": [entity("user:alice"), entity("user:bob")]}
    assert await pdp.found("resource", ask("user:alice", "read", "record:ignored")) == ["record-1", "record-2"]
    assert await pdp.found("action", ask("user:alice", None, "record:record-1")) == ["read", "write"]
    assert await pdp.found("subject", ask("user", "write", ARCHIVED)) == ["bob"]
    assert await pdp.found("resource", ask(ADMIN, "write", "record")) == ["record-2"]
    assert await pdp.found("action", ask(ADMIN, None, ARCHIVED)) == ["write"]


async def test_unknown_names_give_no_results(pdp):
    for searched in ("subject", "resource", "action"):
        assert await pdp.ok(f"search/{searched}", ask("user:nobody", "read", "record:none")) == {"results": []}
        assert await pdp.found(searched, ask("robot:alice", "read", "record:record-1")) == []
        for resource in ("planet:mars", "no name:mars"):
            answer = await pdp.ok(f"search/{searched}", ask("user:alice", "read", resource))
            assert (answer["results"], resource[:6] in answer["context"]["error"]["message"]) == ([], True)


async def test_a_failing_rule_fails_the_search(pdp):
    await pdp.client.write("doc:1#viewer@user:alice")
    for searched in ("subject", "resource", "action"):
        assert (await pdp.post(f"search/{searched}", ask("user:alice", "pay", "doc:1"))).status == 400


async def test_pages_make_up_the_whole_list(pdp):
    await pdp.client.write("record:record-1#reader@user:carol")
    request = ask("user:alice", "read", "record:record-1")
    for searched in ("subject", "resource", "action"):
        whole, pages, page = await pdp.ok(f"search/{searched}", request), [], {"limit": 1}
        while page.get("token") != "":
            answer = await pdp.ok(f"search/{searched}", {**request, "page": page})
            pages.append(answer["results"])
            page = {"token": answer["page"]["next_token"]}
        assert pages == [[each] for each in whole["results"]]
        assert len(pages) > 1


async def test_page_token_is_bound_to_its_query_and_limit(pdp):
    request = ask("user:alice", "read", "record:record-1")
    token = (await pdp.ok("search/subject", {**request, "page": {"limit": 1}}))["page"]["next_token"]
    assert await pdp.found("subject", {**request, "page": {"token": token, "limit": 1}}) == ["bob"]
    assert await pdp.found("subject", {**request, "page": {"limit": 0}}) == ["alice", "bob"]
    for searched, change in [
        ("resource", {}),
        ("subject", {"action": {"name": "write"}}),
        ("subject", {"context": {"a": 1}}),
        ("subject", {"page": {"token": token, "limit": 2}}),
        ("subject", {"page": {"token": token[:-3]}}),
        ("subject", {"page": {"token": "junk"}}),
        ("subject", {"page": {"limit": -1}}),
        ("subject", {"page": {"limit": True}}),
    ]:
        answer = await pdp.post(f"search/{searched}", {**request, "page": {"token": token}, **change})
        assert answer.status == 400, change


async def test_wildcard_is_listed_only_without_exclusions(pdp):
    await pdp.client.write("doc:open#viewer@user:*", "doc:most#viewer@user:*", "doc:most#banned@user:bob")
    for doc, expected in [("doc:open", ["*", "alice", "bob"]), ("doc:most", ["alice"])]:
        answer = await pdp.ok("search/subject", ask("user", "view", doc))
        assert ([each["id"] for each in answer["results"]], answer["context"]["incomplete"]) == (expected, True)
        for subject in answer["results"]:
            assert await pdp.ok("evaluation", ask(subject, "view", doc)) == {"decision": True}
    first = await pdp.ok("search/subject", ask("user", "view", "doc:open", page={"limit": 2}))
    assert await pdp.found("subject", ask("user", "view", "doc:open", page={"token": first["page"]["next_token"]})) == [
        "bob"
    ]
