"""Which files form a schema."""

import os
from pathlib import Path

import pytest

from ringward.tools.documents.documents import UnusableFile
from ringward.tools.lsp import workspace
from ringward.tools.lsp.workspace import MARKER, SchemaReader, canonical_uri
from ringward.tools.schemas.composition import SchemaFile


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        ("file:///jos%C3%A9/a%20%28b%29.perm", "file://localhost/josé/a (b).perm", True),
        ("file:///C:/a.perm", "file:///c%3A/a.perm", True),
        ("file://Server/a.perm", "FILE://server/a.perm", True),
        ("file:/a.perm", "file:///a.perm", True),
        ("file:///a%2520.perm", "file:///a%20.perm", False),
        ("file:///A.perm", "file:///a.perm", False),
        ("git:///a.perm", "file:///a.perm", False),
    ],
)
def test_uris_are_compared_by_what_they_name(one, other, is_same):
    assert (canonical_uri(one) == canonical_uri(other)) == is_same


@pytest.fixture
def stems(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))

    def read(opened, saved, listed=""):
        for path in (tmp_path / name for name in saved.split()):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(listed)
        files = SchemaReader({"uri": SchemaFile(str(tmp_path / opened), "")}).schema_of("uri")
        return " ".join(sorted(Path(file.name).stem for file in files.values()))

    return read


@pytest.mark.parametrize(
    ("opened", "saved", "listed", "expected"),
    [
        ("x/draft.perm", "x/schema.perm", "", "draft"),
        ("schema/draft.perm", "schema/schema.perm", "", "draft"),
        ("schema/t/a.perm", "schema/t/a.perm schema/b.perm schema/u/c.perm schema/.old/d.perm", "", "a b c"),
        ("schema/new.perm", "schema/notes.txt", "", "new"),
        ("schema/.old/a.perm", "schema/b.perm", "", "a"),
        ("x/t/a.perm", f"x/{MARKER} x/b.perm", "", "a b"),
        ("x/t/a.perm", f"x/{MARKER} x/t/a.perm x/b.perm x/c.perm", "# ours\r\nt/\r\nb.perm", "a b"),
        ("schema/a.perm", f"schema/{MARKER} schema/b.perm", "b.perm", "a"),
        ("a.perm", f"{MARKER} b.perm", "", "a"),
    ],
)
def test_the_documented_rule(stems, opened, saved, listed, expected):
    assert stems(opened, saved, listed) == expected


@pytest.mark.parametrize(
    ("listed", "message"),
    [("..", "relative"), ("gone", "cannot read"), ("up", "home folder"), ("pipe", "regular"), (".", "more than 2")],
)
def test_unusable_sources_are_reported(stems, tmp_path, monkeypatch, listed, message):
    monkeypatch.setattr(workspace, "MAX_ENTRIES", 2)
    (tmp_path / "x").mkdir()
    (tmp_path / "x/up").symlink_to(tmp_path)
    os.mkfifo(tmp_path / "x/pipe")
    with pytest.raises(UnusableFile, match=message):
        stems("x/a.perm", f"x/{MARKER}", listed)
