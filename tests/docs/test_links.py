"""Checks that relative links of all pages, and pages named in the source, lead to a file and a heading."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.support.programs import ROOT

_CODE = re.compile(r"^ *```.*?^ *```$", re.DOTALL | re.MULTILINE)
_LINK = re.compile(r"\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]*))?\)")
_NAMED_PAGE = re.compile(r"\b(docs/[\w/-]+\.md)(?:#([\w-]+))?")
_NOT_SOURCE = {"build", "dist", "target", "node_modules", "bench-results"}
_CODE_SUFFIXES = (".py", ".rs", ".proto", ".go", ".ts", ".tsx", ".js", ".mjs", ".html", ".sh")
_CONFIG_SUFFIXES = (".yaml", ".yml", ".toml", ".json", ".tpl", ".txt")


def files(*suffixes: str, folder: Path = ROOT) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        if path.is_symlink():  # src/ringward links to folders at the root, which are visited there
            continue
        if path.is_dir() and not path.name.startswith(".") and path.name not in _NOT_SOURCE:
            yield from files(*suffixes, folder=path)
        elif path.suffix in suffixes:
            yield path


@cache
def prose(page: Path) -> str:
    return _CODE.sub("", page.read_text("utf-8"))


def exists(target: Path, anchor: str) -> bool:
    """Whether the file exists and has the heading, by GitHub's rule for anchors."""
    if not (anchor and target.is_file()):
        return target.exists()
    headings = re.findall(r"^#+ (.*)$", prose(target), re.MULTILINE)
    return anchor in [re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings]


@pytest.mark.slow
def test_relative_links_and_anchors_exist() -> None:
    links = [(page, path, anchor) for page in files(".md") for path, anchor in _LINK.findall(prose(page))]
    assert links
    assert [
        f"{page.relative_to(ROOT)}: {path}#{anchor}"
        for page, path, anchor in links
        if not exists(page.parent / path if path else page, anchor)
    ] == []


def test_pages_named_in_source_and_messages_exist() -> None:
    sources = [file for file in files(*_CODE_SUFFIXES, *_CONFIG_SUFFIXES) if not file.is_relative_to(ROOT / "tests")]
    named = [(file, path, anchor) for file in sources for path, anchor in _NAMED_PAGE.findall(file.read_text("utf-8"))]
    assert {"src", "helm"} <= {file.relative_to(ROOT).parts[0] for file, _, _ in named}
    assert [
        f"{file.relative_to(ROOT)}: {path}#{anchor}" for file, path, anchor in named if not exists(ROOT / path, anchor)
    ] == []


def linked_from(page: Path) -> list[Path]:
    return [page.parent / path for path, _ in _LINK.findall(prose(page))]


def test_one_chapter_or_a_list_for_contributors_has_every_page() -> None:
    first = ROOT / "docs/README.md"
    chapters = linked_from(first)
    in_chapters = [page for chapter in chapters for page in linked_from(chapter)]
    assert len(in_chapters) == len(set(in_chapters))
    for_contributors = linked_from(ROOT / "CONTRIBUTING.md") + linked_from(ROOT / "docs/adr/README.md")
    listed = {first, *chapters, *in_chapters, *for_contributors}
    assert [str(page.relative_to(ROOT)) for page in files(".md", folder=ROOT / "docs") if page not in listed] == []
