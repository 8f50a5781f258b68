"""Encodes bundles as text for storage, and decodes them."""

from __future__ import annotations

import json

from ringward.storage.base import Bundle, BundleOperation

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
