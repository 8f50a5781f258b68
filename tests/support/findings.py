"""Waits for findings in both the verdict and the metrics of a node."""

import re

import aiohttp

from tests.support.eventually import eventually
from tests.support.reporting import described

_HOLDING = re.compile(r'^ringward_finding\{kind="(\w+)",severity="(\w+)"\} 1\.0$', re.MULTILINE)


async def exported(node):
    """Return the severity of each finding that holds, by kind."""
    async with aiohttp.ClientSession() as session, session.get(f"{node.operations_url}/metrics") as response:
        assert response.status == 200
        return dict(_HOLDING.findall(await response.text()))


async def shows(node, client, kind, severity):
    """Wait until a kind has this severity, or for None until it is gone."""

    async def it_does():
        judged = {each.kind: each.severity for each in (await described(client)).verdict.findings}
        return judged.get(kind) == (await exported(node)).get(kind) == severity

    await eventually(it_does)
