"""Generates the constant from which the TypeScript client derives its types.

Names appear only as keys and strings, so no name can collide with a keyword or with another name.
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from ringward.schema.both_names import with_both_names
from ringward.schema.compiled import CompiledSchema, EntityDefinition
from ringward.tools.schemas.codegen import NOTICE, new_names_in


def render(schema: CompiledSchema) -> str:
    """Return a module that exports ``schema``, with names in order of declaration."""
    definitions = with_both_names(schema, schema.renames)
    entities = _object({name: _entity(entity, new_names_in(schema, name)) for name, entity in definitions.items()})
    return (
        f"// {NOTICE}\n\n"
        "// biome-ignore format: generated\n"
        "// prettier-ignore\n"
        f"export const schema = {entities} as const;\n"
    )


def _entity(entity: EntityDefinition, new_names: Mapping[str, str]) -> str:
    relations = {
        name: json.dumps([f"{kind}#{relation}".rstrip("#") for kind, relation in entity.targets_with_wildcards(name)])
        for name in entity.relations
    }
    kinds = {name: json.dumps(kind.name.lower().replace("_array", "[]")) for name, kind in entity.attributes.items()}
    permissions = json.dumps([*entity.permissions])
    comments = {old: f"/** @deprecated Renamed to `{new}`. */\n" for old, new in new_names.items()}
    return _object(
        {"relations": _object(relations, comments), "permissions": permissions, "attributes": _object(kinds, comments)}
    )


def _object(members: Mapping[str, str], comments: Mapping[str, str] | None = None) -> str:
    above = comments or {}
    lines = "".join(f"\n{above.get(name, '')}{_key(name)}: {value}," for name, value in members.items())
    return "{" + lines.replace("\n", "\n  ") + "\n}" if members else "{}"


def _key(name: str) -> str:
    """Return a name as the key of an object literal."""
    # Unless it is computed, the key __proto__ sets the prototype.
    return '["__proto__"]' if name == "__proto__" else name
