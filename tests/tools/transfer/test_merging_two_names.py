"""The guide's script for a schema that was changed without ``renamed from``: it merges the rows of the two names."""

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.needs import require_program
from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT, node

__all__ = ("run",)

pytestmark = pytest.mark.slow

GUIDE = (ROOT / "docs/guides/renaming.md").read_text(encoding="utf-8")
SCHEMA = """
entity user {{}}
entity group {{
  {members}
}}
entity document {{
  relation viewer @user
  relation belongs @user
  {bans}
  {flags}
  permission view = viewer not ({denials})
}}
"""
BOTH = {
    "members": "\n".join(f"relation {name} @user @group#member @group#belongs" for name in ("member", "belongs")),
    "bans": "\n".join(f"relation {name} @user @group#member @group#belongs" for name in ("blocked", "banned")),
    "flags": "attribute is_private boolean\nattribute is_internal boolean",
    "denials": "blocked or banned or is_private or is_internal",
}
RENAMED = {
    "members": "relation belongs @user @group#belongs renamed from member",
    "bans": "relation banned @user @group#belongs renamed from blocked",
    "flags": "attribute is_internal boolean renamed from is_private",
    "denials": "banned or is_internal",
}
RENAMES = (
    "TYPE=group OLD=member NEW=belongs",
    "TYPE=document OLD=blocked NEW=banned",
    "TYPE=document OLD=is_private NEW=is_internal",
)
DENYING_ROWS = (
    "document:old#blocked@user:eve",
    "document:new#banned@user:eve until 2999-01-01T00:00:00Z",
    "document:nested#blocked@group:outer#belongs", "group:outer#belongs@group:inner#belongs",
    "group:inner#belongs@user:eve",
    "document:flag$is_private|boolean:false", "document:flag$is_internal|boolean:true",
)  # fmt: skip
DENIED = ("old", "new", "nested", "flag")


@pytest.fixture
def address(tmp_path):
    with node(tmp_path) as (_, found):
        yield found


@pytest.fixture
def cli(run, address):
    """Runs a command on a node whose schema has both names, and rows under each."""

    def cli(*words, stdin=None, code=0):
        result = run(*words, "--address", address, stdin=stdin)
        assert result.exit_code == code, result.output
        return result

    cli("schema", "write", "-", stdin=SCHEMA.format(**BOTH))
    cli("data", "write", *DENYING_ROWS, *(f"document:{each}#viewer@user:eve" for each in DENIED))
    return cli


@pytest.fixture
def merge(address, tmp_path):
    """Runs the guide's script with other names."""
    require_program("jq")
    (script,) = re.findall(r"(?s)test_merging_two_names.py runs it -->\s*```bash\n(.*?)```", GUIDE)
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    env = {"PATH": path, "HOME": str(tmp_path), "RINGWARD_ADDRESS": address}

    def merge(names):
        command = ["bash", "-c", re.sub(r"TYPE=.*", names, textwrap.dedent(script))]
        return subprocess.run(
            command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=PATIENCE_S, check=False
        )

    return merge


def assert_denied(cli):
    for each in DENIED:
        cli("check", f"document:{each}#view@user:eve", code=1)


def test_bans_hold_through_the_merge_of_a_userset_a_relation_and_an_attribute(cli, merge):
    cli("data", "write", "document:other#belongs@user:ann", "document:later#banned@user:eve from 2999-01-01T00:00:00Z")
    for names in RENAMES:
        done = merge(names)
        assert done.returncode == 0, done.stdout + done.stderr
        assert_denied(cli)
    cli("schema", "write", "-", "--fail-on-orphans", stdin=SCHEMA.format(**RENAMED))
    assert_denied(cli)
    rows = cli("data", "read").stdout.splitlines()
    assert "document:new#banned@user:eve until 2999-01-01T00:00:00Z" in rows
    assert "document:later#banned@user:eve from 2999-01-01T00:00:00Z" in rows
    assert "document:other#belongs@user:ann" in rows


def test_a_row_that_the_import_would_not_shorten_stops_the_script_until_its_times_are_set(cli, merge):
    cli("data", "write", "document:new#blocked@user:eve")
    before = cli("data", "read").stdout
    done = merge(RENAMES[1])
    assert done.returncode == 1
    assert "2999-01-01" in done.stdout
    assert cli("data", "read").stdout == before
    cli("data", "write", "document:new#blocked@user:eve until 2999-01-01T00:00:00Z")
    assert merge(RENAMES[1]).returncode == 0
    assert cli("data", "read", "document#banned").stdout == ""


def test_a_userset_that_the_schema_admits_under_one_name_only_stops_the_script(cli, merge):
    bans = BOTH["bans"].replace(" @group#member", "")
    cli("schema", "write", "-", stdin=SCHEMA.format(**BOTH | {"bans": bans}))
    assert merge(RENAMES[0]).returncode == 2
    assert_denied(cli)
