"""The command that the view History shows to undo a call, in Chromium."""

import asyncio
import os
import sys
from pathlib import Path

import aiohttp
import pytest
from playwright.async_api import expect

from tests.console.data import key_of
from tests.console.pages import column, press, rows

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

FACT = {"entity": {"type": "doc", "id": "a"}, "relation": "viewer", "subject": {"type": "user", "id": "b"}}
VALUE = {"entity": {"type": "doc", "id": "a"}, "attribute": "label", "value": {"data": "x"}}


async def write(served, *users, key, request_id):
    tuples = [FACT | {"subject": {"type": "user", "id": user}} for user in users]
    headers = {"Authorization": f"Bearer {key_of(key)}", "X-Request-Id": request_id}
    body = {"metadata": {}, "tuples": [each | {"entity": {"type": "document", "id": "undone"}} for each in tuples]}
    url = f"{served[0].rest_url}/v1/tenants/t1/data/write"
    async with aiohttp.request("POST", url, json=body, headers=headers) as response:
        assert response.status == 200, await response.text()


async def show_entries(show, page, *entries):
    common = {"time": "2026-05-03T10:00:00Z", "operation": "HISTORY_OPERATION_WRITE", "item": "x"}
    listed = [common | {"id": str(number)} | entry for number, entry in enumerate(entries)]
    await page.route("**/history", lambda route: route.fulfill(json={"entries": listed, "continuous_token": ""}))
    await show("history")
    await expect(rows(page)).to_have_count(len(entries))


def entry(kind="RELATIONSHIP", caller="app", request_id="r1"):
    fact = {"RELATIONSHIP": {"tuple": FACT}, "ATTRIBUTE": {"attribute": VALUE}}.get(kind, {})
    return {"kind": f"HISTORY_KIND_{kind}", "author": {"caller": caller, "request_id": request_id}, **fact}


@pytest.mark.parametrize(
    ("name", "request_id"), [("dash", "--help"), ("odd", '-it\'s  "$(touch ran)" `touch ran` $HOME \\ * ! #;')]
)
async def test_the_copied_command_undoes_the_whole_call_of_that_caller(served, show, page, tmp_path, name, request_id):
    await write(served, f"{name}1", f"{name}2", key="writer", request_id=request_id)
    await write(served, f"{name}3", key="admin", request_id=request_id)
    await page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    await show(f"history?involving=user:{name}1")
    await press(page, "Show command")
    await expect(page.get_by_role("dialog")).to_contain_text("not only this entry")
    await press(page, "Copy command")
    await expect(page.get_by_role("button", name="Copied")).to_be_visible()
    command = await page.evaluate("navigator.clipboard.readText()")
    assert await page.locator(".command").inner_text() == command
    environment = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "HOME": str(tmp_path)}
    options = f"--yes --token {key_of('admin')}"
    shell = await asyncio.create_subprocess_shell(f"{command} {options}", cwd=tmp_path, env=environment)
    assert await shell.wait() == 0
    assert not (tmp_path / "ran").exists()
    left = [await served[1].can(f"document:undone#viewer@user:{name}{number}") for number in (1, 2, 3)]
    assert left == [False, False, True]
    await expect(column(page, "By")).to_have_text(["admin through an undo", "writer"])


async def test_a_command_names_the_caller_if_a_terminal_can_take_it(served, show, page):
    callers = {"app": " --caller app", "": "", "auth0|a b": " --caller 'auth0|a b'", "a\x1b[201~\n": ""}
    await show_entries(show, page, *(entry("ATTRIBUTE", caller=caller) for caller in callers))
    for number, option in enumerate(callers.values()):
        await rows(page).nth(number).get_by_role("button").click()
        command = f"ringward undo --request-id r1 --tenant t1{option} --address {served[0].grpc_address}"
        await expect(page.locator(".command")).to_have_text(command)
        await press(page, "Close")
        await expect(page.locator("dialog")).to_have_count(0)


async def test_entries_that_cannot_be_undone_have_no_command(show, page):
    await show_entries(
        show,
        page,
        entry(),
        *(entry(kind) for kind in ("SCHEMA", "BUNDLE", "TENANT", "ERASURE")),
        *(entry(request_id=request_id) for request_id in ("", "(erased)", "offboard-(erased)-1")),
        entry(caller="(schedule)"),
        entry() | {"author": None},
    )
    await expect(rows(page).first.get_by_role("button")).to_be_visible()
    await expect(rows(page).get_by_role("button")).to_have_count(1)
