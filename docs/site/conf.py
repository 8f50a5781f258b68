"""Configures Sphinx to build the repository's Markdown pages into a static site; `make docs` runs it.

The source folder is the root of the repository, so links work the same on the site and in the repository. The
navigation is read from the index of the manual, docs/README.md. A page that the index lacks fails the build.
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
    """Append a hidden table of contents to the root page and to the index of the decision records."""
    if page == "docs/adr/README":
        source[0] += _toctree(_PAGE_LINK.findall(source[0]))
    elif page == root_doc:
        source[0] += _toctree(["docs/README"])
        for section in (_ROOT / "docs/README.md").read_text("utf-8").split("\n## ")[1:]:
            pages = [posixpath.normpath(f"docs/{name}") for name in _PAGE_LINK.findall(section)]
            source[0] += _toctree(pages, f":caption: {section.splitlines()[0]}")


def _toctree(pages: list[str], *options: str) -> str:
    return "\n".join(["", "```{toctree}", ":hidden:", *options, "", *pages, "```", ""])


def _add_home_page(app: Sphinx, error: Exception | None) -> None:
    if error is None:
        shutil.copy(app.outdir / f"{root_doc}.html", app.outdir / "index.html")
