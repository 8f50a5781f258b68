"""``ringward schema format``."""

import errno
import os
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from ringward.cli.schema_commands.format import format_files

UNTIDY, TIDY = "// é\nentity  user{ }", "// é\nentity user {}\n"


def run(*arguments, stdin=None):
    return CliRunner().invoke(format_files, list(map(str, arguments)), input=stdin, catch_exceptions=False)


@pytest.fixture
def file(tmp_path):
    (tmp_path / "a.perm").write_bytes(UNTIDY.encode())
    return tmp_path / "a.perm"


def test_check_names_the_file_and_changes_nothing(file):
    result = run(file.parent, "--check")
    assert (result.exit_code, result.stdout, file.read_text("utf-8")) == (1, f"{file}: not formatted\n", UNTIDY)


def test_links_and_modes_stay(file):
    file.chmod(0o640)
    (link := file.with_name("link.perm")).symlink_to(file)
    assert run(link).exit_code == 0
    assert (link.is_symlink(), file.stat().st_mode & 0o777, file.read_text("utf-8")) == (True, 0o640, TIDY)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_a_windows_file_keeps_its_encoding_and_line_ends(file, encoding):
    file.write_text(f"\ufeff{UNTIDY}", encoding, newline="\r\n")
    assert (run(file).exit_code, run(file, "--check").exit_code) == (0, 0)
    assert file.read_bytes().decode(encoding) == f"\ufeff{TIDY}".replace("\n", "\r\n")


def test_a_pipe_is_formatted(file):
    assert [run("-", stdin=text).stdout for text in (TIDY, UNTIDY, "entity")] == [TIDY, TIDY, ""]
    assert [run("-", "--check", stdin=text).exit_code for text in (TIDY, UNTIDY, "entity")] == [0, 1, 2]
    assert run("-", file).exit_code == 2


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("b.perm", b"\nentity {", "b.perm:2"),
        ("b.perm", b"\xff", "not UTF-8"),
        ("b.perm", None, "cannot read"),
        ("b.yaml", b"schema: x", "validation file"),
    ],
)
def test_one_bad_file_leaves_all_unchanged(file, name, content, message):
    if content:
        file.with_name(name).write_bytes(content)
    result = run(file, file.with_name(name))
    assert (result.exit_code, file.read_text("utf-8")) == (2, UNTIDY)
    assert message in result.stderr


def test_a_full_disk_leaves_all_unchanged(file, monkeypatch):
    file.with_name("b.perm").write_bytes(file.read_bytes())
    monkeypatch.setattr(os, "fsync", Mock(side_effect=[None, OSError(errno.ENOSPC, "full")]))
    result = run(file.parent)
    assert (result.exit_code, [each.read_text("utf-8") for each in file.parent.iterdir()]) == (2, [UNTIDY] * 2)
    assert "b.perm: cannot write: full" in result.stderr
