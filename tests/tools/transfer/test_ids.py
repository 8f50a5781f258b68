"""Ids with signs and characters beyond ASCII survive import, export and the file of rejected rows."""

from __future__ import annotations

from pathlib import Path
from uuid import uuid4

import pytest

from tests.support.api import IDS
from tests.support.commands import SCHEMA

ROWS = sorted(f"document:{each}#owner@user:{each}" for each in IDS)


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("name", ["all.jsonl", "all.yaml"])
def test_export_and_import_keep_the_ids(ringward, run, address, name):
    ringward("data", "write", *ROWS)
    ringward("export", name)
    other = ("--address", address, "--tenant", uuid4().hex)
    assert run("import", name, *other).exit_code == 0
    assert sorted(run("data", "read", *other).stdout.splitlines()) == ROWS
    assert (
        "user:o'brien@example.com"
        in run("explain", "document:o'brien@example.com#view@user:o'brien@example.com", *other).stdout
    )


def test_an_id_that_looks_like_an_escaped_formula_survives_rejection(ringward):
    template = ("--row", "document:{id}#owner@user:{who}")
    Path("a.csv").write_text("id,who\n1,''=x\n")
    ringward("schema", "write", "-", stdin="entity user {}")
    ringward("import", "a.csv", *template, code=1)
    ringward("schema", "write", "-", stdin=SCHEMA)
    ringward("import", "a.rejected.csv", *template)
    assert ringward("data", "read").stdout == "document:1#owner@user:'=x\n"


@pytest.mark.parametrize(
    ("written", "warning"),
    [
        ("'ann'", "apostrophes"),
        ("'007", "apostrophes"),
        ("josÃ©", "another encoding"),
        ("jose\u0301", "NFC"),
        ("o\u2019brien", "typographic"),
        ("josé", ""),
    ],
)
def test_ids_that_look_damaged_give_a_warning(ringward, written, warning):
    said = ringward("import", "-", stdin=f"entity,relation,subject\ndocument:1,owner,user:{written}\n").stderr
    assert warning in said if warning else "warning" not in said
