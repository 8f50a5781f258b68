"""Runs each section of docs/guides/clients.md with its real toolchain, in a new folder and against a new node."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from tests.docs.session import Session, toolchain_session
from tests.support.page_steps import Command, File, steps_of
from tests.support.programs import ROOT

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]

_, *PARTS = re.split(r"^##+ (.*)$", (ROOT / "docs/guides/clients.md").read_text("utf-8"), flags=re.MULTILINE)
SECTIONS = {title: steps for title, text in zip(PARTS[::2], PARTS[1::2], strict=True) if (steps := steps_of(text))}
SCHEMA = SECTIONS["Types from your schema"][0]
START = [SCHEMA, *SECTIONS.pop("Start a node")]
[CURL] = SECTIONS.pop("Plain HTTP")

# Java's programs end before its optimizing compiler pays off, which would take half of their CPU time.
QUICK_JAVA = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
VARIABLES = {"npm_config_ignore_scripts": "true"} | {
    name: f"{os.environ.get(name, '')} {QUICK_JAVA}" for name in ("MAVEN_OPTS", "JAVA_OPTS")
}

AFTER: dict[str, list[Command | File]] = {
    "gRPC with buf": [
        Command("npm install typescript@7.1.2 @types/node@26.6.13"),
        Command("npx tsc --strict --noEmit -m nodenext --types node *.mts"),
    ],
    "REST": [
        File("Editors.java", Path(__file__).with_name("Editors.java").read_text("utf-8")),
        Command("mvn -q -f ringward-java compile dependency:copy-dependencies"),
        Command("java -cp 'ringward-java/target/classes:ringward-java/target/dependency/*' Editors.java", "[ann]"),
    ],
}


@pytest.fixture
def session(tmp_path: Path) -> Iterator[Session]:
    """A shell with the page's schema file, key and node."""
    shutil.copytree(ROOT / "proto", tmp_path / "proto")
    with toolchain_session(tmp_path, VARIABLES) as started:
        for step in START:
            started.do(step)
        yield started


@contextmanager
def failing_checks(status: int, body: bytes) -> Iterator[int]:
    """The port of a server that accepts writes and gives this response to checks. Asserts that one arrived."""
    checks = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request = self.rfile.read(int(self.headers["Content-Length"]))
            if is_check := self.path.endswith("/check"):
                checks.append(request)
            answer = body if is_check else b'{"snap_token": "of-the-write"}'
            self.send_response(status if is_check else 200)
            self.send_header("Content-Length", str(len(answer)))
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(answer)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
    assert b"of-the-write" in checks[0]


def test_the_script_allows_the_owner_and_nobody_after_a_failure(session: Session) -> None:
    session.do(Command(CURL.script, "… ann true bob false"))
    session.do(File("first.sh", CURL.script))
    session.do(Command("RINGWARD_TOKEN=wrong bash first.sh", "… 401 …"))
    for status, body in [(503, b'{"code": 14}'), (200, b"{}"), (200, b"<html>"), (200, b"")]:
        with failing_checks(status, body) as port:
            session.do(Command(f"sed -i -E 's|:[0-9]+/v1|:{port}/v1|' first.sh; bash first.sh | grep -c true", "… 0"))


@pytest.mark.parametrize("title", SECTIONS)
def test_generated_code_does_what_the_page_says(title: str, session: Session) -> None:
    for step in [CURL, *SECTIONS[title], *AFTER.get(title, [])]:
        session.do(step)
