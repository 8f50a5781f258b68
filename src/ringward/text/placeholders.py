"""Recognizes a placeholder that a shell, Kubernetes or a template should have replaced by a value."""

from __future__ import annotations

import re

# The forms are narrow enough that a random key with symbols has none of them.
_PLACEHOLDER = re.compile(
    r"""
      [$#%]\{\s*[A-Za-z_][^{}]*\}              # ${TOKEN}, ${TOKEN:-default}
    | \$\([A-Za-z_]\w*\)                       # $(TOKEN)
    | \{\{.+\}\}                               # {{ token }}
    | ^(?:\$(?:[A-Z_][A-Z0-9_]*|[a-z_]+)|%\w+%)(?:/|$)  # $TOKEN, %TOKEN%, $FOLDER/file
    | ^(?:<.+>|__[A-Z][A-Z0-9_]*__)$           # <token>, __TOKEN__
    """,
    re.ASCII | re.VERBOSE,
)

UNFILLED = "is an unfilled placeholder; write the value itself, since Ringward does not expand variables"
"""The complaint about a placeholder. It does not quote the text, which may have a secret around the placeholder."""


def has_placeholder(text: str) -> bool:
    """Return whether a text is or contains a placeholder such as ``${TOKEN}``."""
    return _PLACEHOLDER.search(text) is not None
