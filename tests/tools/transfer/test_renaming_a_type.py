"""The recipe for renaming an entity type: copy the tenant under the new name, verify the copy, and then switch."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.needs import require_program
from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT, node

__all__ = ("run",)

pytestmark = pytest.mark.slow

HEAD = """
set -euo pipefail
rename='(.entity, .subject | select(.type == "group") | .type) = "team"'
"""
COPY = """
ringward data read --tenant acme -o jsonl > old.jsonl
jq -se 'all(.entity.type != "team" and .subject.type != "team")' old.jsonl
jq -c "$rename" old.jsonl > new.jsonl
ringward tenant create acme-2
ringward schema write new.perm --tenant acme-2
ringward import new.jsonl --tenant acme-2
"""
VERIFY = """
ringward data read --tenant acme -o jsonl | jq -c "$rename" | sort > expected
ringward data read --tenant acme-2 -o jsonl | jq -c . | sort > copied
diff expected copied
"""
OLD = """
entity user {}
entity group {
  relation member @user @group#member
  attribute closed boolean
  attribute note string
  permission active = member not closed
}
entity doc {
  relation viewer @user @user:* @group#active
  relation blocked @user @group#member
  permission view = viewer not blocked
}
"""
ROWS = (
    "group:staff#member@user:ann", "group:staff#member@user:eve", "group:staff#member@group:sales#member",
    "group:sales#member@user:ben", "group:former#member@user:eve until 2999-01-01T00:00:00Z",
    "group:former#member@user:ann from 2999-01-01T00:00:00Z", "group:old#member@user:cy",
    "group:old$closed|boolean:true", "group:old$note|string:a group:\nof ", "doc:group#viewer@group:staff#active",
    "doc:group#viewer@group:old#active", "doc:group#blocked@group:former#member", "doc:open#viewer@user:*",
    "doc:open#blocked@group:sales#member", "doc:group#viewer@user:revoked",
)  # fmt: skip
ANSWERS = {
    "doc:group#view@user:ann": True,
    "doc:group#view@user:ben": True,
    "doc:group#view@user:eve": False,
    "doc:group#view@user:cy": False,
    "doc:group#view@user:revoked": False,
    "doc:open#view@user:ann": True,
    "doc:open#view@user:ben": False,
}


@pytest.fixture
def address(tmp_path):
    with node(tmp_path) as (_, found):
        yield found


@pytest.fixture
def cli(run, address):
    """Runs a command on a node whose tenant acme has the old schema and its rows."""

    def cli(*words, tenant="acme", stdin=None, codes=(0,)):
        result = run(*words, "--address", address, "--tenant", tenant, stdin=stdin)
        assert result.exit_code in codes, result.output
        return result

    cli("schema", "write", "-", stdin=OLD)
    cli("data", "write", *ROWS)
    cli("data", "delete", "doc:group#viewer@user:revoked")
    return cli


@pytest.fixture
def shell(address, tmp_path):
    """Runs a part of the recipe."""
    require_program("jq")
    (tmp_path / "new.perm").write_text(OLD.replace("group", "team"))
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    env = {"PATH": path, "HOME": str(tmp_path), "RINGWARD_ADDRESS": address}

    def shell(script):
        command = ["bash", "-c", HEAD + script]
        return subprocess.run(
            command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=PATIENCE_S, check=False
        )

    return shell


def answers(cli, tenant):
    return {each: cli("check", each, tenant=tenant, codes=(0, 1)).exit_code == 0 for each in ANSWERS}


def test_the_copy_gives_the_same_answers_and_keeps_times_and_values(cli, shell):
    before = cli("data", "read").stdout
    done = shell(COPY + VERIFY)
    assert done.returncode == 0, done.stdout + done.stderr
    assert answers(cli, "acme") == answers(cli, "acme-2") == ANSWERS
    assert cli("data", "read").stdout == before
    copied = cli("data", "read", tenant="acme-2").stdout
    assert "team:former#member@user:eve until 2999-01-01T00:00:00Z\n" in copied
    assert "team:former#member@user:ann from 2999-01-01T00:00:00Z\n" in copied
    assert "team:old$note|string:a group:\\nof \n" in copied


@pytest.mark.parametrize(
    ("change", "sign"), [(("write", "group:former#member@user:ben"), "<"), (("delete", "group:sales#member"), ">")]
)
def test_a_ban_or_revocation_after_the_copy_fails_the_verification(cli, shell, change, sign):
    assert shell(COPY).returncode == 0
    cli("data", *change)
    done = shell(VERIFY)
    assert done.returncode == 1
    assert [line[0] for line in done.stdout.splitlines() if '"ben"' in line] == [sign]


def test_an_orphan_that_has_the_new_type_stops_the_copy(cli, shell):
    cli("schema", "write", "-", stdin=OLD + "entity team { relation member @user }")
    cli("data", "write", "team:staff#member@user:revoked")
    cli("schema", "write", "-", stdin=OLD)
    assert shell(COPY).returncode == 1
    assert cli("data", "read", tenant="acme-2").stdout == ""


@pytest.mark.usefixtures("cli")
def test_a_ban_that_the_new_schema_does_not_admit_stops_the_copy(shell, tmp_path):
    schema = OLD.replace("blocked @user @group#member", "blocked @user")
    (tmp_path / "new.perm").write_text(schema.replace("group", "team"))
    done = shell(COPY)
    assert done.returncode == 2
    assert "rejected: 2 of" in done.stdout + done.stderr


def test_the_guide_has_this_script():
    guide = (ROOT / "docs/guides/renaming.md").read_text(encoding="utf-8")
    assert " ".join((HEAD + COPY + VERIFY).split()) in " ".join(guide.split())
