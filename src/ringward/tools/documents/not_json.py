"""Names the comments and Markdown fences that make a text invalid JSON."""

from __future__ import annotations

import re

_FENCES = ("```", "~~~")
_COMMENTS = ("//", "/*", "#", "--", "<!--")
# Comments, fences and blanks, followed by the start of a JSON object, or of a list of objects or strings.
_WRAPPED_JSON = re.compile(
    r"""(?>\s|(?://|\#|--|```|~~~)[^\r\n]*|/\*.*?\*/|<!--.*?-->)++(?:\{\s*"|\[\s*[{"])""", re.DOTALL
)


def why_not_json(text: str) -> str:
    """Return advice if a text begins with a comment or a Markdown fence, else an empty string."""
    if text.startswith(_FENCES):
        return f"remove the Markdown fence ({text[:3]}) around the JSON"
    return "JSON cannot have comments, so remove them" if text.startswith(_COMMENTS) else ""


def wrapped_json_problem(text: str) -> str:
    """Return the problem of JSON that follows a comment or a fence; empty for any other text."""
    text = text.lstrip()
    if not _WRAPPED_JSON.match(text):
        return ""
    return f"begins with {'a Markdown fence' if text.startswith(_FENCES) else 'a comment'}; {why_not_json(text)}"
