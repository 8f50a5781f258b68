"""An export that has lost its first lines is refused, since its grants would be written without its bans."""

from __future__ import annotations

import gzip
import json
from pathlib import Path

import pytest

from ringward.tools.client.connection import NodeClient
from ringward.tools.transfer.backup.catalog import write_version
from tests.support.commands import Run
from tests.support.filled_nodes import command, rows_of, write_bundle
from tests.support.patience import PATIENCE_S
from tests.support.programs import started
from tests.support.releases import RELEASES, program_of

SCHEMA = """
entity user {}
entity doc {
  relation viewer @user
  relation banned @user
  attribute public boolean
  permission view = (viewer or public) not banned
}
"""
GRANTS = ("doc:1#viewer@user:ann", "doc:1#viewer@user:ben")
BAN = "doc:1#banned@user:ann"
PIECE = "of an export that has lost its first line"


@pytest.fixture
def lines(source: NodeClient, target: NodeClient, tmp_path: Path) -> list[str]:
    """An export: header, schema, bundle, two grants, a temporary ban, an attribute, trailer."""
    for node in (source, target):
        write_version(node, SCHEMA)
    write_bundle(source, "share")
    command(source, "data", "write", *GRANTS, "doc:2$public|boolean:true")
    command(source, "data", "write", BAN, "--until", "2099-01-01T00:00Z")
    command(source, "export", tmp_path / "whole.jsonl")
    return (tmp_path / "whole.jsonl").read_text().splitlines(keepends=True)


def saved(folder: Path, text: str) -> Path:
    (folder / "piece.jsonl").write_text(text)
    return folder / "piece.jsonl"


def test_a_piece_writes_nothing(target: NodeClient, lines: list[str], tmp_path: Path) -> None:
    tails = [lines[lost:] for lost in range(2, len(lines))]
    for piece in (*tails, lines[2:5], lines[3:6]):  # the last two have only the bundle, or only the ban, to tell
        errors = command(target, "import", saved(tmp_path, "".join(piece)), code=1).stderr
        assert (PIECE in errors, "nothing was written" in errors, rows_of(target)) == (True, True, ())
    assert not list(tmp_path.glob("*.rejected.csv"))


def test_a_piece_with_only_permanent_rows_is_refused(source: NodeClient, target: NodeClient, tmp_path: Path) -> None:
    for node in (source, target):
        write_version(node, SCHEMA)
    command(source, "data", "write", *(f"doc:{number}#viewer@user:ann" for number in range(350)), BAN)
    command(source, "export", tmp_path / "whole.jsonl")
    lines = (tmp_path / "whole.jsonl").read_text().splitlines(keepends=True)
    # The last piece begins with a marker, and so looks like an export without its end.
    for start, code, said in ((2, 1, PIECE), (150, 1, PIECE), (102, 2, "it is not whole")):
        piece = saved(tmp_path, "".join(lines[start : start + 101]))
        assert (said in command(target, "import", piece, code=code).stderr, rows_of(target)) == (True, ())
    command(target, "import", tmp_path / "whole.jsonl")
    assert len(rows_of(target)) == 351


@pytest.mark.parametrize("form", ["gzip", "pipe", "dry run", "list", "cut in a line", "in a store"])
def test_a_piece_is_refused_in_any_form(
    run: Run, target: NodeClient, lines: list[str], tmp_path: Path, form: str
) -> None:
    text = "".join(lines[3:])
    file = saved(tmp_path, text)
    words = [str(file)]
    match form:
        case "gzip":
            file.write_bytes(gzip.compress(text.encode()))
        case "pipe":
            words = ["-"]
        case "dry run":
            words.append("--dry-run")
        case "list":
            file.write_text(json.dumps([json.loads(line) for line in lines[3:]], indent=2, sort_keys=True))
        case "cut in a line":
            file.write_text(text[1:])
        case "in a store":
            (tmp_path / "store.yaml").write_text("tuple_file: piece.jsonl\n")
            words = [str(tmp_path / "store.yaml")]
    result = run("import", *words, "--address", target.address, "--tenant", "acme", stdin=text)
    assert (result.exit_code, PIECE in result.stderr, rows_of(target)) == (1, True, ())


def test_a_piece_keeps_exit_code_2_where_no_row_could_be_written(
    run: Run, target: NodeClient, lines: list[str], tmp_path: Path
) -> None:
    file = saved(tmp_path, "".join(lines[3:]))
    without_schema = run("import", str(file), "--address", target.address, "--tenant", "new")
    assert (without_schema.exit_code, PIECE in without_schema.stderr) == (2, True)
    assert "piece.jsonl: not a file that" in command(target, "import", tmp_path, code=2).stderr
    assert rows_of(target) == ()


def test_plain_json_with_the_keys_of_an_export_is_imported(
    target: NodeClient, lines: list[str], tmp_path: Path
) -> None:
    command(target, "import", saved(tmp_path, "".join([*lines[3:5], lines[6]])))
    command(target, "import", saved(tmp_path, '{"timed": "doc:3#viewer@user:cy"}'), "--row", "{timed}")
    command(target, "import", saved(tmp_path, '{"bundle": {"name": "4"}}'), "--row", "doc:{bundle_name}#viewer@user:x")
    mixed = saved(tmp_path, '"doc:5#viewer@user:x"\n{"timed": "yes"}\n{"sha256": "0"}')
    command(target, "import", mixed, "--allow-rejected-bans", code=1)
    assert len(rows_of(target)) == 6


def test_the_rejected_rows_of_an_export_keep_their_times(target: NodeClient, lines: list[str], tmp_path: Path) -> None:
    write_version(target, "entity user {} entity doc { attribute public boolean }")
    command(target, "import", saved(tmp_path, "".join(lines)), "--schema", "keep", code=1)
    write_version(target, SCHEMA)
    command(target, "import", tmp_path / "piece.rejected.csv")
    assert f"{BAN} until 2099-01-01T00:00:00Z" in command(target, "data", "read").stdout
    command(target, "check", "doc:1#view@user:ann", code=1)


@pytest.mark.extended
@pytest.mark.parametrize("release", list(RELEASES)[1:])  # the first has no export
@pytest.mark.usefixtures("lines")
def test_a_piece_of_an_earlier_export_is_refused(
    source: NodeClient, target: NodeClient, tmp_path: Path, release: str
) -> None:
    file = tmp_path / "old.jsonl"
    words = ("export", str(file), "--address", source.address, "--tenant", "acme")
    with started(*words, home=tmp_path, code=program_of(release)) as process:
        assert process.wait(PATIENCE_S) == 0
    text = file.read_text()
    piece = saved(tmp_path, text[text.index('\n"') + 1 :])
    assert (PIECE in command(target, "import", piece, code=1).stderr, rows_of(target)) == (True, ())
