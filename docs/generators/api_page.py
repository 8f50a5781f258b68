"""``python -m docs.generators.api_page``: writes docs/reference/api.md from proto/openapi.json and the table of roles.

With ``--check`` nothing is written, and the exit code tells whether the page is up to date.
"""

from __future__ import annotations

import json
import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from ringward.auth.roles import REQUIREMENTS
from ringward.proto.openapi.schemas import ONEOF_PHRASE, Schema

PAGE = Path(__file__).resolve().parents[1] / "reference" / "api.md"
DOCUMENT = PAGE.parents[2] / "proto" / "openapi.json"

_JSON = "application/json"
_EXAMPLE_WIDTH = 110
_LIMITS = {"minimum": "at least {}", "maxItems": "up to {}"}

# The page describes these fields once, as the named message does. A field that has another description keeps it.
_COMMON_FIELDS = {
    "request": {
        "schema_version": "PermissionCheckRequestMetadata",
        "snap_token": "PermissionCheckRequestMetadata",
        "context": "PermissionCheckRequest",
        "arguments": "PermissionCheckRequest",
        "page_size": "PermissionLookupEntityRequest",
        "continuous_token": "PermissionLookupEntityRequest",
    },
    "response": {"snap_token": "DataWriteResponse", "continuous_token": "PermissionLookupEntityResponse"},
    "AuthZEN": {"properties": "authzen.Entity", "context": "authzen.Decision"},
}

_INTRODUCTION = """\
# API reference

<!-- made by `make proto` from proto/openapi.json; edit the .proto files or docs/generators/api_page.py -->

A node serves REST on port 3476 and gRPC on 3478, with the same fields. The package `base.v1` is Permify's API, and
`ringward.v1` has Ringward's additions. To begin, see [a first write and check](../guides/clients.md#plain-http) and the
[conventions](#conventions). [Concepts](../concepts.md) and the [glossary](glossary.md) explain the terms. On this page,
a *tuple* is the same as a relationship, and a name such as Data.Write means the gRPC method Write of the service Data.

## Index

A path without a leading slash is relative to `/v1/tenants/{tenant_id}/`. For example, `permissions/check` stands for
`/v1/tenants/{tenant_id}/permissions/check`. The method is POST unless another is shown."""

_CONVENTIONS = """\
A node also serves the [probes](../guides/operations.md#health-and-stopping) `/livez` and `/readyz`, and the paths
`/console`, `/openapi.json` and `/docs`. None of them needs an API key. At `/docs`, you can try each call in a browser.

## Conventions

To try a call, send its JSON example as the request body. The tenant `t1` exists from the start:

```sh
curl localhost:3476/v1/tenants/t1/schemas/list -H "Authorization: Bearer $RINGWARD_TOKEN" --json '{"page_size": 20}'
```

The examples need the schema, the data and the bundle from the examples of [schemas/write](#post-schemaswrite),
[data/write](#post-datawrite) and [bundle/write](#post-bundlewrite), so send those three first. To watch changes, turn
on the [setting](configuration.md) `service.watch.enabled`. To read decisions, turn on the
[decision log](../guides/decision-log.md). In the examples of `past`, `undo` and `cascade/apply`, replace the time, the
request id and the plan id with values from your own node.

- **Authentication.** If the node [requires a key](../guides/security.md) or an OIDC token, send it in the header
  `Authorization`, as in the example above, or as gRPC metadata. The section of each call names the
  [role](../guides/security.md#roles) that the caller needs.
- **Fields.** A field that is left out counts as empty. In gRPC, the parameters of the path are fields of the request.
  In JSON, an int64 or uint64 is a string, and a date-time has the form `2030-01-31T12:00:00Z`. See also
  [valid ids](compatibility.md#ids-and-names) and [limits](limits.md).
- **Names.** Write the names of JSON fields as this page shows them: `page_size`, not `pageSize`. Send all fields in the
  body, because no call reads the query string. Put the values that your schema's rules read into `context.data`. See
  [unknown fields](#unknown-fields) for what happens if you send a field that the call does not have.
- **Consistency.** A data write returns a [snap token](consistency.md#snap-tokens), a string that names the
  state of the data (the *snapshot*) just after that write. A call without a snap token sees every acknowledged write.
  So does a check or a lookup with a token, unless it has the header `ringward-at-snapshot: true`. A read with a token
  shows the token's snapshot. With the header `ringward-max-staleness`, a call
  [accepts stale answers](consistency.md#accept-stale-answers).
- **Pages.** To get the next page of a list, repeat the request with the `continuous_token` of the response. The token
  is empty on the last page.
- **Streams.** Over REST, each message is one line, `{"result": …}`. If a stream fails after it has begun, the HTTP
  status is still 200, and the last line is `{"error": …}`. If a stream fails before it has begun, the response has the
  HTTP status of the error, and `{"error": …}` is its only line.
- **Deadlines.** Over REST, the header `Grpc-Timeout: 500m` ends a call after 500 milliseconds.

### Unknown fields

**Over REST, a call of `ringward.v1` refuses every unknown field, enum value and query parameter.** The error has the
status 400, and names the field and its place. Write names as this page does: `snapToken` for `snap_token` is unknown.

A call of `base.v1` ignores unknown fields, as Permify does, unless that could do harm:

- **Writes refuse unknown fields**, except for some [harmless ones](compatibility.md#rest). They also refuse a
  query string.
- **Reads of relationships or attributes, and Watch, refuse an unknown field or a query string**, which may be meant
  as a filter. They accept the same harmless fields as writes.
- **Checks and lookups refuse any unknown key inside `context`**, such as `tupels` for `tuples`, since a ban could be
  lost. Elsewhere in the request, they refuse an unknown field that could be meant for the context: one that holds an
  object, a list, or a relationship or attribute in text form. They do ignore the fields `metadata`, `entity`,
  `subject`, `subject_reference` and `arguments`, which other checks and lookups have.
- **Every call refuses** a `filter` or a `scope` that it does not have, and a body that names another tenant than
  its path.

Reads, checks and lookups always accept a comment, such as `_comment`, and a key whose value is null or empty.

When a node ignores a JSON field, a query parameter or a `Ringward-` header, it logs the warning
`a part of a request is ignored` with the ignored name. The node logs each name once an hour for each method, and logs
at most 100 such warnings an hour. Over gRPC, the node does not detect unknown fields, and it detects unknown metadata
only in writes.

### Errors

A denied check is not an error, and has the HTTP status 200. A failed call has one of the statuses in the second table
below. The body of an error has the gRPC `code` and a `message`, and `details[0].metadata.explanation` says what went
wrong. A write that timed out may still have been committed. [The runbook](alerts.md) has the remedies for common
errors.

An error with the status 404 also has the field `details[0].metadata.code`. Its value is `OUTSIDE_SCHEMA` if the schema
lacks the type or permission of a check, lookup or filter. The value is `OTHER` in all other cases, such as a tenant
without a schema.

Nodes also set `details[0].metadata.code` when they cannot read the snapshot that a request asks for,
whether by a snap token, by a `continuous_token` or by a past time:

| code | cause |
|--|--|
| `TOKEN_LOST` | The snapshot includes writes that the database no longer has, as after a failover or a restore. |
| `TOKEN_FOREIGN` | The token comes from another database. |
| `TOKEN_ERASED` | After the snapshot, the tenant was deleted or one of its subjects was erased. |
| `TOKEN_EXPIRED` | Garbage collection has removed the snapshot, or the tables were reset by SQL, as with TRUNCATE. |

On PostgreSQL, a read reports `TOKEN_EXPIRED` in place of `TOKEN_ERASED`.

A failed call has one of these HTTP statuses:"""

_COMMON_FIELDS_INTRODUCTION = """\
### Common fields

Many requests and responses have the fields below, which are described only here. The section of a call or type lists
only the names of its common fields."""


class _DocumentedCall(NamedTuple):
    method: str
    path: str
    operation: Schema

    @property
    def title(self) -> str:
        return f"{self.method} {self.path.removeprefix('/v1/tenants/{tenant_id}/')}"


class _FieldRow(NamedTuple):
    name: str
    type: str
    meaning: str
    oneof: tuple[str, ...]  # this field and those that exclude it


def api_page(document: Schema) -> str:
    """Render the API reference as Markdown from an OpenAPI document.

    Raises:
        KeyError: The table of roles lacks a call.
    """
    calls: dict[str, list[_DocumentedCall]] = {tag["name"]: [] for tag in document["tags"]}
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            calls[operation["tags"][0]].append(_DocumentedCall(method.upper(), path, operation))
    types = _Types(document)
    parts = [_INTRODUCTION, "\n".join(_index(calls)), _CONVENTIONS, "\n".join(_errors(document))]
    parts += [_COMMON_FIELDS_INTRODUCTION, *types.common_tables()]
    for tag in document["tags"]:
        parts += [f"## {tag['name']}", tag["description"]]
        parts += [part for call in calls[tag["name"]] for part in _section(call, types)]
    return "\n\n".join(filter(None, [*parts, "## Types", *types.sections()])) + "\n"


def main() -> None:
    """Write the page, or with ``--check`` say whether it differs."""
    text = api_page(json.loads(DOCUMENT.read_bytes()))
    if PAGE.exists() and PAGE.read_text(encoding="utf-8") == text:
        return
    if sys.argv[1:] == ["--check"]:
        sys.exit(f"{PAGE}: not up to date; run `make proto`")
    PAGE.write_text(text, encoding="utf-8")


def _index(calls: dict[str, list[_DocumentedCall]]) -> Iterator[str]:
    yield "| service | calls |\n|--|--|"
    for service, its_calls in calls.items():
        links = [_link(call.title, text=call.title.removeprefix("POST ")) for call in its_calls]
        yield _row(_link(service), ", ".join(links))


def _errors(document: Schema) -> Iterator[str]:
    yield "| status | meaning |\n|--|--|"
    # Collect the status and the name of each shared response that any operation refers to.
    names = re.findall(r'"(\d+)": {"\$ref": "#/components/responses/(\w+)"', json.dumps(document["paths"]))
    for status, name in sorted(set(names)):
        yield _row(status, document["components"]["responses"][name]["description"])


def _section(call: _DocumentedCall, types: _Types) -> Iterator[str]:
    operation = call.operation
    rpc = operation.get("x-grpc-method")
    needs = REQUIREMENTS[f"/{rpc}" if rpc else call.path.removeprefix("/{tenant}")]
    roles = " and ".join(f"role `{role}`" for role in (needs.role, needs.second_role) if role)
    roles += f" or role `{needs.other_role}`" if needs.other_role else ""
    facts = [f"`{call.method} {call.path}`", f"gRPC `{rpc}`" if rpc else "", roles or "no role"]
    yield f"### {call.title}"
    yield f"{operation['summary']}. {operation.get('description', '')}".strip()
    yield " · ".join(filter(None, facts))
    if "requestBody" in operation:
        request = operation["requestBody"]["content"][_JSON]
        yield f"```json\n{_example(request['example'])}\n```"
        yield types.body("request", request["schema"])
    response = operation["responses"]["200"]["content"][_JSON]["schema"]
    streamed = response.get("properties", {}).get("result")
    yield types.body("streamed response" if streamed else "response", streamed or response)


class _Types:
    """Renders the JSON schemas of an OpenAPI document.

    A schema that is used once is shown in place. The others have a section, and are linked. That section stands under
    the first call whose request or response the schema is; ``sections`` returns the remaining ones.
    """

    def __init__(self, document: Schema) -> None:
        self._schemas: dict[str, Schema] = document["components"]["schemas"]
        self._uses = Counter(_references(document))
        self._linked: list[str] = []
        self._under_calls: set[str] = set()
        self._common = {
            label: {name: self._schemas[message]["properties"][name] for name, message in fields.items()}
            for label, fields in _COMMON_FIELDS.items()
        }
        # The schemas that requests refer to, directly or through others. Only their fields are marked as required.
        self._sent = _references([op.get("requestBody") for path in document["paths"].values() for op in path.values()])
        for name in self._sent:  # grows while it is walked
            self._sent.extend(set(_references(self._schemas[name])).difference(self._sent))

    def common_tables(self) -> Iterator[str]:
        """Yield a table for each group of common fields."""
        for label, fields in self._common.items():
            yield _field_table(label, list(self._fields({"properties": fields}, "", is_sent=False)))

    def body(self, label: str, schema: Schema) -> str:
        """Return the fields of a request or response, or a link to the earlier call that has them."""
        if (inlined := self._inlined(schema)) is not None:
            return self._table(label, inlined, is_sent=label == "request") or f"The {label} has no fields."
        (name,) = _references(schema)
        if name in self._under_calls:
            return f"The {label} is {self._named(name)}."
        self._under_calls.add(name)
        return self._section(name, level="####", label=label)

    def sections(self) -> list[str]:
        """Return a section for each linked type that stands under no call, in alphabetical order."""
        # Rendering a table links further types, so the list grows during the loop.
        names = (name for name in self._linked if name not in self._under_calls)
        return sorted((self._section(name, level="###", label="fields") for name in names), key=str.lower)

    def _section(self, name: str, *, level: str, label: str) -> str:
        schema = self._schemas[name]
        table = self._table(label, schema, is_sent=name in self._sent)
        return "\n\n".join(filter(None, [f"{level} {_title(name)}", schema.get("description"), table]))

    def _inlined(self, schema: Schema) -> Schema | None:
        """Return the schema to show in place, or None if it is to be linked."""
        if "$ref" not in schema:
            return schema
        (name,) = _references(schema)
        return self._schemas[name] if self._uses[name] == 1 and not name.startswith("google.") else None

    def _table(self, label: str, schema: Schema, *, is_sent: bool) -> str:
        if "enum" in schema:
            return _enum_values(schema)
        if choices := schema.get("oneOf"):
            if "@type" not in choices[0].get("properties", {}):
                return "\n\nAlternatively:\n\n".join(self.body(label, choice) for choice in choices)
            # The choices are told apart by ``@type``, as in a protobuf Any: one row for each.
            rows = [_row(*map(self._type, choice["properties"].values())) for choice in choices]
            return "\n".join(["| `@type` | `data` |\n|--|--|", *rows])
        fields = list(self._fields(schema, "", is_sent=is_sent))
        own = [field for field in fields if not self._is_common(field)]
        common = ", ".join(f"`{field.name}`" for field in fields if self._is_common(field))
        parts = [_field_table(label, own)] if own else []
        if common:
            subject = "type" if label == "fields" else label
            opening = f"The {subject} also has" if own else f"The {subject} has only"
            parts.append(f"{opening} these [common fields](#common-fields): {common}.")
        return "\n\n".join(parts)

    def _is_common(self, field: _FieldRow) -> bool:
        name = field.name.removeprefix("metadata.")
        return any(name in fields and fields[name]["description"] == field.meaning for fields in self._common.values())

    def _fields(self, schema: Schema, prefix: str, *, is_sent: bool) -> Iterator[_FieldRow]:
        """Yield the rows for an object's fields, and for those of the objects directly inside it."""
        for name, field in schema.get("properties", {}).items():
            is_list = "items" in field
            # The schema of one value: a list's item, or else the field itself or the first of its alternatives.
            element = field["items"] if is_list else field.get("anyOf", [field])[0]
            inner = self._inlined(element) or {}
            # Expand objects only one level deep. Deeper objects, and all other types, are named in the type column.
            if prefix or "properties" not in inner:
                inner = {}
            facts = [("list" if is_list else "object") if inner else self._type(field)]
            facts += ["required"] if is_sent and name in schema.get("required", ()) else []
            facts += [text.format(field[key]) for key, text in _LIMITS.items() if field.get(key)]
            # A linked type is described in its own section, and only there.
            description = field.get("description", inner.get("description", ""))
            meaning, _, excluded = description.partition(ONEOF_PHRASE)
            oneof = [prefix + other for other in schema["properties"] if other == name or f"`{other}`" in excluded]
            yield _FieldRow(prefix + name, ", ".join(facts), meaning, tuple(oneof))
            yield from self._fields(inner, f"{name}[]." if is_list else f"{name}.", is_sent=is_sent)

    def _type(self, schema: Schema) -> str:
        if "$ref" in schema:
            return self._named(*_references(schema))
        if "anyOf" in schema:
            return self._type(schema["anyOf"][0])
        if "items" in schema:
            return f"list of {self._type(schema['items'])}"
        if isinstance(values := schema.get("additionalProperties"), dict):
            return f"map of {self._type(values)}"
        if "enum" in schema or "const" in schema:
            return " or ".join(f"`{value}`" for value in schema.get("enum") or [schema["const"]])
        kind: str = schema.get("type", "any")
        return schema.get("format", kind) if kind == "string" else kind

    def _named(self, name: str) -> str:
        if name.startswith("google.api.expr."):
            return "[CEL syntax tree](../../proto/google/api/expr/v1alpha1/checked.proto)"
        if name not in self._linked:
            self._linked.append(name)
        return _link(_title(name))


def _enum_values(schema: Schema) -> str:
    """Return a list of the values with their descriptions, or one line if none has a description."""
    if not any(schema["x-enum-descriptions"]):
        return ", ".join(f"`{value}`" for value in schema["enum"])
    described = zip(schema["enum"], schema["x-enum-descriptions"], strict=True)
    return "\n".join(f"- `{value}`: {text}".removesuffix(": ") for value, text in described)


def _field_table(label: str, fields: list[_FieldRow]) -> str:
    """Return a table of the fields, followed by a sentence for each group of them that exclude each other.

    A single field, or fields without descriptions, take one line instead of a table.
    """
    if len(fields) > 1 and any(field.meaning for field in fields):
        lines = [f"| {label} | type | meaning |\n|--|--|--|"]
        lines += [_row(f"`{field.name}`", field.type, field.meaning) for field in fields]
    else:
        listed = ", ".join(f"`{field.name}` ({field.type})" for field in fields)
        lines = [f"{label.capitalize()}: {listed}. {fields[0].meaning}".strip()]
    for *others, last in dict.fromkeys(field.oneof for field in fields):
        if others:
            lines.append(f"\nOnly one of `{'`, `'.join(others)}` and `{last}` can be set.")
    return "\n".join(lines)


def _example(value: Any, indent: str = "", key: str = "") -> str:
    """Format a value as JSON, spreading an object or list over several lines only if it does not fit on one."""
    line = f"{indent}{key}{json.dumps(value)}"
    if len(line) <= _EXAMPLE_WIDTH or not isinstance(value, dict | list):
        return line
    if isinstance(value, dict):
        opening = "{"
        items = [_example(item, f"{indent}  ", f'"{name}": ') for name, item in value.items()]
    else:
        opening = "["
        items = [_example(item, f"{indent}  ") for item in value]
    closing = line[-1]
    return "\n".join([f"{indent}{key}{opening}", ",\n".join(items), f"{indent}{closing}"])


def _references(part: Any) -> list[str]:
    return re.findall(r'"#/components/schemas/([^"]+)"', json.dumps(part))


def _title(name: str) -> str:
    return name.removeprefix("ringward.v1.")


def _link(heading: str, *, text: str = "") -> str:
    anchor = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
    return f"[{text or heading}](#{anchor})"


def _row(*cells: str) -> str:
    return "| " + " | ".join(" ".join(cell.replace("|", r"\|").split()) for cell in cells) + " |"


if __name__ == "__main__":
    main()
