"""Says what to write where a syntax error comes from the language of SpiceDB or OpenFGA."""

from __future__ import annotations

import re

_CONTEXT = 500  # characters on each side of the error
_HERE = "\0"  # marks the error in its line; no schema text has it
_IMPORT = "this looks like a model of SpiceDB or OpenFGA; save it as a file, and `ringward import FILE` translates it"
_ORDER = "; operators apply from left to right, so SpiceDB's `a - b + c` needs parentheses: `a not (b or c)`"
_TARGET = r"[A-Za-z_]\w*(?:#\w+|:\*)?"

_LISTED_TARGETS = re.compile(
    rf"(?:relation (\w+) ?\0|\0define (\w+) ?):? ?\[? ?(@?{_TARGET}(?: ?[,|] ?@?{_TARGET})*) ?\]? ?(?:$|//|[;}}])"
)
_OUTSIDE_ENTITIES = {
    r"\0extend entity\b": "a node stores one plain text; `ringward schema write FOLDER` composes it from such files",
    r"\0import ?[\"'][^\"']*\.perm": "files need no import; give the command their folder, or all of them",
    r"^ ?\0[\w./\\-]+\.perm ?$": "this is the name of a file; pass the file's text",
    r"\0(?:model|module|schema|type|condition|definition|caveat|partial|import|use|extend type)\b|^ ?\0\{": _IMPORT,
    r"\0#": "a comment begins with //; if this is a model of OpenFGA, `ringward import FILE` translates it",
}
_INSIDE_ENTITIES = {
    r"\b(?:relation|define) [^/]*[ \0]with \w": (
        "a condition is a rule that a permission calls, and any relationship may have an end; "
        "`ringward import FILE` translates both"
    ),
    r"relation (\w+) ?\0[:\[]": r"write each type with @, as in `relation \1 @user`; combine relations in a permission",
    rf"@{_TARGET} ?\0[,|]": "separate the types with blanks, as in `@user @team#member`",
    r"\0define (\w+)": r"write `relation \1 @user` for what is stored, or `permission \1 = a or b` for what follows",
    r"\0relations ?$": "leave out this line; the members follow the brace",
    r"\b(permission|action) (\w+) ?\0:": r"write `\1 \2 = …`",
    r"\b(\w+) ?\0-> ?(\w+)": r"write `\1.\2` for `\1->\2`",
    r"\b(\w+) \0from (\w+)": r"write `\2.\1` for `\1 from \2`",
    r"\0but not\b": f"write `not` for `but not`{_ORDER}",
    r"\band \0not\b": f"'not' stands between two operands: write `a not b` for `a and not b`{_ORDER}",
    r"\0(\+|\|+)": rf"write `or` for `\1`{_ORDER}",
    r"\0(&+)": rf"write `and` for `\1`{_ORDER}",
    r"[ )]\0-": f"write `not` for `-`{_ORDER}",
}


def foreign_hint(text: str, offset: int, *, is_top_level: bool) -> str:
    """Return the hint for an unexpected token at the offset; empty if the mistake is not a known one."""
    before = text[max(0, offset - _CONTEXT) : offset].rpartition("\n")[2]
    after, line_end, _ = (text[offset : offset + _CONTEXT + 1] + "\n")[:_CONTEXT].partition("\n")
    line = re.sub(r"[ \t]+", " ", before + _HERE + after)
    # Suggest a whole relation only if the end of the line is in view, or targets could be missing from it.
    found = _LISTED_TARGETS.search(line) if line_end else None
    if found and (found[1] or "[" in found[0]):
        return f"write `relation {found[1] or found[2]} @{' @'.join(re.findall(_TARGET, found[3]))}`"
    for pattern, hint in (_OUTSIDE_ENTITIES if is_top_level else _INSIDE_ENTITIES).items():
        if found := re.search(pattern, line):
            return found.expand(hint)
    return ""
