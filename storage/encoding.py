"""Encodes attribute values and bundles as text for storage, and decodes them.

A value is stored as the number of its kind and JSON text, not in native columns: SQLite has no boolean, turns NaN into
NULL and cannot hold a list; PostgreSQL's text cannot hold NUL, which JSON escapes. Python's JSON writes the shortest
digits that give the same double again, and names NaN and the infinities.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.storage.base import Bundle, BundleOperation
from ringward.storage.versions import AttributeVersion


def encode_value(value: AttributeValue) -> tuple[int, str]:
    """Return the kind number and the JSON text of a value."""
    kind, plain = value
    if kind.element is AttributeKind.DOUBLE:  # an int given for a double must come back as a double
        plain = tuple(float(item) for item in plain) if isinstance(plain, tuple) else float(plain)
    return int(kind), json.dumps(plain)


def decode_value(kind: int, text: str) -> AttributeValue:
    """Return the value that was encoded."""
    plain, _ = _parse_json(text)
    return AttributeValue(_KINDS[kind], tuple(plain) if isinstance(plain, list) else plain)


def attribute_of(row: Sequence[Any]) -> Attribute:
    """Return the attribute in a row of the table's columns. The driver types them as Any."""
    entity_type, entity_id, name, kind, value = row
    return Attribute(entity_type, entity_id, name, decode_value(kind, value))


def attribute_version_of(row: Sequence[Any]) -> AttributeVersion:
    """Return the version in a row that starts with the table's columns, the creation and the expiry."""
    return row[0], row[1], row[2], decode_value(int(row[3]), row[4]), row[5], row[6]


_parse_json = json.JSONDecoder().raw_decode  # a third of the cost of json.loads; the text has no blanks around it
_KINDS = {int(kind): kind for kind in AttributeKind}


_TEMPLATES = ("relationships_write", "relationships_delete", "attributes_write", "attributes_delete")


def encode_bundle(bundle: Bundle) -> str:
    """Return the text that stores a bundle: JSON with the field names of the API."""
    return json.dumps(
        {
            "name": bundle.name,
            "arguments": list(bundle.arguments),
            "operations": [
                {name: list(getattr(operation, name)) for name in _TEMPLATES} for operation in bundle.operations
            ],
        }
    )


def decode_bundle(name: str, text: str) -> Bundle:
    """Return the bundle stored under a name."""
    payload = json.loads(text)  # JSON we wrote ourselves
    operations = [
        BundleOperation(**{field: tuple(operation[field]) for field in _TEMPLATES})
        for operation in payload["operations"]
    ]
    return Bundle(name, tuple(payload["arguments"]), tuple(operations))
