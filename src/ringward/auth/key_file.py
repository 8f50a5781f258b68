"""Reads and edits the file of named keys.

    - name: billing
      sha256: 9f86d081…     # or `key:` with the key itself
      roles: [check]
      tenants: [acme]

Entries may share a name, so that an old and a new key are both valid during a rotation. Edits change only the lines of
their entries, and keep comments.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from ringward.auth.authenticator import digest_of
from ringward.model.caller import Role, is_tenant_pattern
from ringward.model.errors import InvalidRequest, Misconfigured
from ringward.model.suggestions import suggestion
from ringward.text.encoding import decode_text
from ringward.text.field_reader import Field, FieldReader
from ringward.text.located_yaml import YamlList, YamlMap, YamlScalar, read_yaml
from ringward.text.placeholders import UNFILLED, has_placeholder

NO_KEYS = "[]\n"

_MAX_BYTES = 32 * 2**20  # some 200 000 keys
_MIN_KEY_LENGTH = 16
_FIELDS = ("name", "sha256", "key", "roles", "tenants")
_NAME = re.compile(r"\w[\w.@:/-]{0,99}", re.ASCII)
_EXPECTED_NAME = "expected a name of up to 100 letters, digits and _.@:/-"
_DIGEST = re.compile(r"[0-9a-fA-F]{64}")
_QUOTED = re.compile(r"""(['"])(?:\\.|[^\\])*?\1""")  # as repr() writes it
_COMMENT = re.compile(r"(?<!\S)#.*")
_LONG_WORD = re.compile(rf"""[^\s'",\[\]{{}}]{{{_MIN_KEY_LENGTH},}}""")
_KEY_FIELD = re.compile(r"""^[^#\n]*?\bkey: +(['"]?)(?P<value>.+?)\1 *(?:[,}]| #|\r?$)""", re.MULTILINE)
_EMPTY_LIST = re.compile(r"^\[ *\] *\r?(\n|\Z)", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class NamedKey:
    """One entry of the key file.

    Attributes:
        digest: The SHA-256 digest of the key.
        tenants: Ids and prefixes of the tenants that the key may use.
        line: The line on which the entry begins.
    """

    name: str
    digest: bytes = field(repr=False)
    roles: tuple[Role, ...]
    tenants: tuple[str, ...]
    line: int = field(default=0, compare=False)


def read_key_file(path: Path) -> bytes:
    """Return the content of the key file.

    Raises Misconfigured, naming the file, if it is unreadable or too large.
    """
    try:
        with path.open("rb") as file:
            content = file.read(_MAX_BYTES + 1)
    except OSError as error:
        raise Misconfigured(f"cannot read the key file {path}: {os.strerror(error.errno or 0).lower()}") from error
    if len(content) > _MAX_BYTES:
        raise Misconfigured(f"the key file {path} is larger than {_MAX_BYTES // 2**20} MiB")
    return content


def parse_keys(content: bytes, *, name: str) -> Sequence[NamedKey]:
    """Return the entries of a key file, in order.

    Raises Misconfigured with the line of each problem; it quotes no invalid text, since a slip can move a key into
    any field. An empty file is an error, since a file that is being rewritten is empty for a moment.
    """
    try:
        root = read_yaml(decode_text(content), name=name)
    except ValueError as error:
        raise Misconfigured(f"{name}: {error}") from error
    except InvalidRequest as error:
        raise Misconfigured(name + _QUOTED.sub(_hidden, str(error).removeprefix(name))) from None
    if not isinstance(root, YamlList):
        raise Misconfigured(f"{name}: expected a list of keys, each with name, sha256, roles and tenants; [] for none")
    reader = FieldReader(name)
    keys: dict[bytes, NamedKey] = {}
    for entry in reader.items(Field("", root)):
        key = _read_entry(reader, entry)
        if key is None:
            continue
        first = keys.setdefault(key.digest, key)
        if first is not key:
            reader.complain(entry, f"the same key as {first.name!r} in line {first.line}")
    if reader.problems:
        raise Misconfigured("\n".join(reader.problems))
    return tuple(keys.values())


def remaining_keys(keys: Sequence[NamedKey], invalid: bytes) -> Sequence[NamedKey]:
    """Return the keys that a file still has outside its comments, although it can't be parsed."""
    try:
        text = decode_text(invalid)
    except ValueError:
        text = invalid.decode(errors="replace")
    with_blanks = [found["value"] for found in _KEY_FIELD.finditer(text)]
    text = _COMMENT.sub("", text)
    digests = {*map(bytes.fromhex, _DIGEST.findall(text)), *map(digest_of, [*with_blanks, *_LONG_WORD.findall(text)])}
    return [key for key in keys if key.digest in digests]


def key_name(text: str) -> str:
    """Validate the name of a key, and return it.

    Raises InvalidRequest if it is invalid.
    """
    if not _NAME.fullmatch(text):
        raise InvalidRequest(f"{_EXPECTED_NAME}, got {text[:200]!r}")
    return text


def entry_text(key: NamedKey) -> str:
    """Return the lines of an entry."""
    return (
        f"- name: {json.dumps(key.name)}\n  sha256: {key.digest.hex()}\n"
        f"  roles: [{', '.join(key.roles)}]\n  tenants: {json.dumps(key.tenants)}\n"
    )


def edited(content: bytes, *, name: str, add: Sequence[NamedKey] = (), remove: Collection[NamedKey] = ()) -> bytes:
    """Return the content with some entries removed, and others added at its end.

    Raises Misconfigured if the file is invalid, or has a layout that cannot be edited line by line.
    """
    keys = parse_keys(content, name=name)
    # Edit the lines instead of dumping the YAML again, which would lose comments.
    lines = decode_text(content).split("\n")
    # An entry runs from its own line up to that of the next one.
    ends = [*(key.line for key in keys[1:]), len(lines) + 1]
    dropped = {number for key, end in zip(keys, ends, strict=False) if key in remove for number in range(key.line, end)}
    # Unindented comments among the dropped lines stay.
    kept = (line for number, line in enumerate(lines, 1) if number not in dropped or line.startswith("#"))
    text = _EMPTY_LIST.sub("", "\n".join(kept))
    wanted = (*(key for key in keys if key not in remove), *add)
    text += "\n" if text and not text.endswith("\n") else ""
    text += "".join(map(entry_text, add)) if wanted else NO_KEYS
    # Line edits assume the usual layout, so verify that the result has exactly the wanted keys.
    try:
        if parse_keys(text.encode(), name=name) == wanted:
            return text.encode()
    except Misconfigured:
        pass
    raise Misconfigured(f"{name}: cannot edit this layout; begin each entry with '- name:' at the start of a line")


def _read_entry(reader: FieldReader, entry: Field) -> NamedKey | None:
    if not isinstance(entry.node, YamlMap):
        reader.complain(entry, "expected name, sha256, roles and tenants")  # without the value, which may be a key
        return None
    fields = reader.entries(entry)
    # Reject unknown fields: ignoring one, such as an expiry, could grant more than was meant.
    for unknown in fields.keys() - _FIELDS:
        reader.complain(Field(entry.path, fields[unknown].node), f"unknown field{suggestion(unknown, _FIELDS)}")
    name = reader.required(entry, fields.get("name"), "name", _name)
    digest = _read_digest(reader, entry, fields)
    roles = [reader.parsed(item, _role) for item in _list(reader, entry, fields, "roles")]
    tenants = [reader.parsed(item, _tenant) for item in _list(reader, entry, fields, "tenants")]
    if name is None or digest is None:
        return None
    return NamedKey(name, digest, tuple(filter(None, roles)), tuple(filter(None, tenants)), entry.node.line)


def _read_digest(reader: FieldReader, entry: Field, fields: Mapping[str, Field]) -> bytes | None:
    given = [name for name in ("sha256", "key") if name in fields]
    if len(given) != 1:
        reader.complain(entry, "expected either sha256 or key")
        return None
    value = fields[given[0]]
    text = value.node.text if isinstance(value.node, YamlScalar) else ""
    if given == ["sha256"]:
        if _DIGEST.fullmatch(text):
            return bytes.fromhex(text)
        reader.complain(value, "expected 64 hexadecimal digits")
    elif has_placeholder(text):
        reader.complain(value, UNFILLED)
    elif len(text) >= _MIN_KEY_LENGTH and text == text.strip():
        return digest_of(text)
    else:
        reader.complain(value, f"expected at least {_MIN_KEY_LENGTH} characters, without blanks around them")
    return None


def _list(reader: FieldReader, entry: Field, fields: Mapping[str, Field], name: str) -> list[Field]:
    """Return the items of a required list; a single value counts as a list of one."""
    given = fields.get(name)
    if given is not None and isinstance(given.node, YamlScalar):
        return [given]
    items = reader.items(given)
    if not items:
        reader.complain(entry, f"{name} is missing or empty" + ('; ["*"] means all' if name == "tenants" else ""))
    return items


def _hidden(quoted: re.Match[str]) -> str:
    """Replace a quotation in an error of the YAML parser, unless it is a single character."""
    return quoted[0] if len(quoted[0]) == len("':'") else "a text"


def _name(text: str) -> str:
    if not _NAME.fullmatch(text):
        raise InvalidRequest(_EXPECTED_NAME)
    return text


def _tenant(text: str) -> str:
    if not is_tenant_pattern(text):
        raise InvalidRequest("expected a tenant id, a prefix such as 'acme-*', or '*'")
    return text


def _role(text: str) -> Role:
    try:
        return Role(text.lower().replace("_", "-").replace(" ", "-"))
    except ValueError:
        raise InvalidRequest(f"expected one of {', '.join(Role)}{suggestion(text, [*map(str, Role)])}") from None
