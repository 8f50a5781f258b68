"""Reads a secret from a file, and recognizes a file of keys that was given in place of another file.

Such a file is recognized before a parser's error can quote it. None of its forms is valid as a schema, a validation
file or a list of relationships.
"""

from __future__ import annotations

import re
from pathlib import Path

from ringward.model.errors import InvalidRequest
from ringward.text.encoding import decode_text
from ringward.text.limits import read_limited

_HEAD_CHARACTERS = 4096
# As `ringward key create` prints it, or in hex or base64, or a JWT. Two slashes begin a schema's comment.
_BARE_KEY = re.compile(r"(?!//)[\w+/=.~-]{16,}", re.ASCII)
_COMMENT_OR_MARKER = re.compile(r"^(?:[ \t]*#.*|---\s)", re.MULTILINE)
_FIRST_FIELD = re.compile(r"""\s*[-\[][\s{"']*(?:name|key|sha256|roles|tenants)["']? *:""")
_FIELD = re.compile(r"""\b(key|sha256|roles|tenants)["']? *:""")


def read_secret(path: Path) -> str:
    """Return the one line of a file, without the blanks around it.

    Raises:
        ValueError: The file is unreadable, empty or has several lines. The message never quotes its content.
    """
    try:
        secret = decode_text(read_limited(path)).strip()
    except OSError as error:
        raise ValueError(f"cannot read {path}: {(error.strerror or '').lower()}") from None
    except InvalidRequest, ValueError:
        raise ValueError(f"{path} is not a short text file; expected a key") from None
    if len(secret.splitlines()) != 1:
        raise ValueError(f"{path} {'has several lines' if secret else 'is empty'}; expected one key")
    return secret


def has_only_bare_keys(text: str) -> bool:
    """Return whether every word in the beginning of a file has the form of a key."""
    words = text[:_HEAD_CHARACTERS].split()
    return bool(words) and all(map(_BARE_KEY.fullmatch, words))


def secret_problem(text: str) -> str:
    """Return an error message if a file with this beginning holds keys, else an empty string."""
    head = text[:_HEAD_CHARACTERS].strip()
    if has_only_bare_keys(head):
        return "wrong kind of file: it holds only long words, such as keys"
    if head.startswith(("-----BEGIN ", "Bag Attributes\n")):  # the second is what `openssl pkcs12` writes
        return "wrong kind of file: it holds a key or certificate in PEM form"
    entries = _COMMENT_OR_MARKER.sub("", head)
    # An entry has roles, tenants, and one of the other two.
    if _FIRST_FIELD.match(entries) and set(_FIELD.findall(entries)) > {"roles", "tenants"}:
        return "wrong kind of file: it holds named keys, as in authn.keys_file"
    return ""
