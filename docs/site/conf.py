"""Configures Sphinx to build the repository's Markdown pages into a static site; `make docs` runs it.

The source folder is the root of the repository, so links work the same on the site and in the repository. The
navigation is read from lists of links: docs/README.md has the chapters, each chapter has its pages, and CONTRIBUTING.md
has the pages for contributors. A page that no list has fails the build.
"""

from __future__ import annotations

import posixpath
import re
import shutil
import tomllib
from pathlib import Path
from typing import Any, ClassVar

from pygments import token
from pygments.lexer import RegexLexer, words
from pygments.lexers.special import TextLexer
from sphinx.application import Sphinx

_ROOT = Path(__file__).parents[2]
_LIST_ITEM = re.compile(r"^(?:-|\d+\.) \[.*", re.MULTILINE)
_PAGE_LINK = re.compile(r"\]\(([\w./-]+)\.md\)")

project = "Ringward"
release = tomllib.loads((_ROOT / "pyproject.toml").read_text("utf-8"))["project"]["version"]
extensions = ["myst_parser", "sphinx_copybutton"]
root_doc = "README"
include_patterns = [
    "*.md",
    "docs/**.md",
    "bench/README.md",
    "deploy/README.md",
    "helm/ringward/README.md",
    "tests/README.md",
]
exclude_patterns = [".*", "build", "native", "src", "tests/*/*", "**/node_modules"]  # so that Sphinx does not scan them
smartquotes = False  # they would turn --flag into a dash

# The pages are plain CommonMark with tables and GitHub's anchors.
myst_disable_syntax = ["myst_block_break", "myst_line_comment", "myst_role", "myst_target"]
myst_heading_anchors = 6
highlight_language = "text"
suppress_warnings = ["misc.highlighting_failure"]  # an example may leave parts out with …

html_theme = "furo"
html_title = f"{project} {release}"
html_favicon = str(_ROOT / "console/src/icon.svg")
html_static_path = ["site.css"]
html_css_files = ["site.css"]
html_search_scorer = str(Path(__file__).with_name("scorer.js"))
html_copy_source = html_show_copyright = html_use_index = False
copybutton_prompt_text = "$ "
copybutton_line_continuation_character = "\\"


class SchemaLexer(RegexLexer):
    """Highlights the schema language."""

    tokens: ClassVar[dict[str, Any]] = {
        "root": [
            (r"//.*|/\*(?s:.*?)\*/", token.Comment),
            (r"\"[^\"\n]*\"|'[^'\n]*'", token.String),
            (words("entity extend relation attribute permission action rule".split(), suffix=r"\b"), token.Keyword),  # noqa: SIM905
            (r"renamed[ \t]+from\b", token.Keyword),
            (words(("and", "or", "not"), suffix=r"\b"), token.Operator.Word),
            (r"@[\w#:*]+", token.Name.Class),
            (r"\w+|\s+|.", token.Text),
        ]
    }


def setup(app: Sphinx) -> None:
    """Register the lexers and hooks."""
    app.add_lexer("perm", SchemaLexer)
    app.add_lexer("csv", TextLexer)
    app.connect("source-read", _add_navigation)
    app.connect("build-finished", _add_home_page)


def _add_navigation(_: Sphinx, page: str, source: list[str]) -> None:
    """Append a hidden table of contents to the root page, and to each page that lists other pages."""
    chapters = _listed_pages("docs/README")
    if page == root_doc:
        source[0] += _toctree(["docs/README", *chapters])
        source[0] += _toctree(["CHANGELOG", "CONTRIBUTING", "SECURITY"], ":caption: Project")
    elif page in {*chapters, "CONTRIBUTING", "docs/adr/README"}:
        source[0] += _toctree(_listed_pages(page))


def _listed_pages(page: str) -> list[str]:
    """Return the pages that a page links to in those list items that begin with a link."""
    items = _LIST_ITEM.findall((_ROOT / f"{page}.md").read_text("utf-8"))
    folder = posixpath.dirname(page)
    return [posixpath.normpath(posixpath.join(folder, name)) for item in items for name in _PAGE_LINK.findall(item)]


def _toctree(pages: list[str], *options: str) -> str:
    return "\n".join(["", "```{toctree}", ":hidden:", *options, "", *(f"/{page}" for page in pages), "```", ""])


def _add_home_page(app: Sphinx, error: Exception | None) -> None:
    if error is None:
        shutil.copy(app.outdir / f"{root_doc}.html", app.outdir / "index.html")
