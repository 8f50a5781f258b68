"""Reads JSON objects that are not rows: a response page, or the body of a write to Permify or OpenFGA."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence, Set
from typing import Any, NamedTuple

from ringward.model.errors import InvalidRequest
from ringward.tools.transfer.files.columns import column_name
from ringward.tools.transfer.files.export_lines import export_problem

is_comment_key = re.compile(r"(_+|\$)(comment|note)s?(_\w*|\d+)?|//", re.IGNORECASE).fullmatch
"""Matches the keys under which people write comments. Other keys with ``_``, such as ``_deleted``, may limit access."""

_PAGE_LISTS = ("tuples", "relation_tuples", "attributes")
_PAGE_TOKENS = ("continuous_token", "continuation_token", "next_page_token")
_IS_LAST = "is_last_page"  # Keto's command adds it
_PAGE_KEYS = frozenset({*_PAGE_LISTS, *_PAGE_TOKENS, _IS_LAST})

_PERMIFY_LISTS = ("tuples", "attributes")
_TENANT_KEYS = ("tenant_id", "tenantId")
# The keys of ``metadata``, each with the reason why it has no effect.
_METADATA_KEYS = {
    **dict.fromkeys(("schema_version", "schemaVersion"), "the rows must fit the tenant's latest schema"),
    **dict.fromkeys(("snap_token", "snapToken", "depth"), "it applies only to checks and reads"),
}
_PERMIFY_KEYS = frozenset({*_PERMIFY_LISTS, *_TENANT_KEYS, "metadata", "schema"})
_ROW_KEYS = {"tuples": {"entity", "relation", "subject"}, "attributes": {"entity", "attribute", "value"}}
_ROW_PART_KEYS = {"entity": {"type", "id"}, "subject": {"type", "id", "relation"}}
_DELETE_FILTERS = ("tuple_filter", "tupleFilter", "attribute_filter", "attributeFilter")
_ENTITY = re.compile(r"\bentity\s+\w+\s*\{")
_ROW_COLUMNS = frozenset({"relation", "attribute", "relationship", "tuple", "key"})  # a row needs one, or a template

# OpenFGA takes each key in both spellings.
_WRITE_PARTS = ("writes", "deletes")
_TARGET_KEYS = ("authorization_model_id", "authorizationModelId", "store_id", "storeId")
_WRITE_KEYS = frozenset(_WRITE_PARTS + _TARGET_KEYS)
_PART_LISTS = ("tuple_keys", "tupleKeys")
_DUPLICATE_KEYS = ("on_duplicate", "onDuplicate")
_PART_KEYS = frozenset({*_PART_LISTS, *_DUPLICATE_KEYS, "on_missing", "onMissing"})

_BODY_KEYS = frozenset({*_PAGE_LISTS, *_WRITE_PARTS, *_DELETE_FILTERS, "schema", "filter", "partials"})


class Body(NamedTuple):
    """The content of a response page or a request.

    Attributes:
        tenants: The tenants that it names.
        warnings: Warnings, such as about keys that have no effect.
        keeps_first_value: Whether the first of several values for an attribute counts, as in Permify's data write.
        is_last_page: What a page of Keto's command says of itself; None for any other body.
    """

    rows: Sequence[object]
    schema: str | None = None
    tenants: Sequence[object] = ()
    warnings: Sequence[str] = ()
    keeps_first_value: bool = False
    is_last_page: bool | None = None


class RefusedRow(NamedTuple):
    """A row that the API call of its body would refuse.

    Attributes:
        body: A body with only this row, so that a second import rejects it too.
    """

    reason: str
    body: Mapping[str, object]


class InvalidSchemaBody(InvalidRequest):
    """A body that has a schema cannot be read.

    This stops an import, since later rows may need that schema.
    """


def body_of(value: object, named: Set[str]) -> Body | None:
    """Return the content of a JSON value, or None if the value is itself a row.

    Args:
        named: The columns that the options name. They show that a key such as ``schema`` is a column.

    Raises:
        InvalidRequest: The value is a malformed body, or that of a call that cannot be imported.
    """
    if not isinstance(value, dict):
        return None
    if _BODY_KEYS.isdisjoint(value):
        return Body(()) if _is_comment(value, named) else None
    fields = _without_comments(value, named)
    _refuse_other_calls(fields, named)
    if fields.keys() <= _PAGE_KEYS and {type(fields[key]) for key in _PAGE_LISTS if key in fields} == {list}:
        body = _page(fields)
    elif _is_openfga_write(fields):
        body = _openfga_write(fields)
    elif _is_permify_write(fields, named):
        body = _permify_write(fields)
    else:
        return None
    return body._replace(rows=[_bare_row(row, named) for row in body.rows if not _is_comment(row, named)])


def _refuse_other_calls(fields: Mapping[str, Any], named: Set[str]) -> None:
    """Raise InvalidRequest for the body of a read, a delete or a partial schema write."""
    is_request = fields.keys() <= {*_TENANT_KEYS, "metadata", "filter", "partials"}
    has_filter = is_request and isinstance(fields.get("filter"), dict) and "entity" in fields["filter"]
    # A filter has the same keys as a tuple. Refuse it even with templates, which would turn a deletion into a write.
    if has_filter or any(isinstance(fields.get(key), dict) for key in _DELETE_FILTERS):
        raise InvalidRequest(
            "is the body of a delete or a read, which cannot be imported; to delete, use `ringward data delete`"
        )
    if is_request and "partials" in fields and not named:
        raise InvalidRequest("is the body of a partial schema write; import the whole schema instead")


def _page(fields: Mapping[str, Any]) -> Body:
    rows = [each for key in _PAGE_LISTS for each in fields.get(key, ())]
    has_next = any(fields.get(key) for key in _PAGE_TOKENS) or fields.get(_IS_LAST, True) is not True
    warnings = ["a response has a token for a next page; make sure to import all pages"] if has_next else []
    return Body(rows, warnings=warnings, is_last_page=not has_next if _IS_LAST in fields else None)


def _is_permify_write(fields: Mapping[str, Any], named: Set[str]) -> bool:
    """Return whether an object is the body of a Permify write, not a row with a ``schema`` or ``attributes`` key."""
    schema = fields.get("schema")
    lists = [fields[key] for key in _PERMIFY_LISTS if isinstance(fields.get(key), list)]
    if fields.keys() <= _PERMIFY_KEYS:
        return named.isdisjoint(map(column_name, fields)) and (bool(lists) or isinstance(schema, str))
    if named or not _ROW_COLUMNS.isdisjoint(map(column_name, fields)):
        return False
    # With an unknown key and without the columns of a row, it will be rejected in any case. Treat it as a body if it
    # looks like one, since that error names the unknown key.
    has_rows = any(isinstance(row, dict) and "entity" in row for rows in lists for row in rows)
    return has_rows or (isinstance(schema, str) and _ENTITY.search(schema) is not None)


def _permify_write(fields: Mapping[str, Any]) -> Body:
    schema = fields.get("schema")
    metadata = fields.get("metadata") or {}
    if problem := _permify_problem(fields):
        raise InvalidRequest(problem) if schema is None else InvalidSchemaBody(problem)
    return Body(
        rows=[_permify_row(key, row) for key in _PERMIFY_LISTS for row in fields.get(key) or ()],
        schema=schema,
        tenants=[fields[key] for key in _TENANT_KEYS if fields.get(key) not in (None, "")],
        warnings=[
            f"metadata.{key} has no effect: {reason}" for key, reason in _METADATA_KEYS.items() if metadata.get(key)
        ],
        keeps_first_value=True,
    )


def _permify_row(list_name: str, row: object) -> object:
    """Return the row, or a RefusedRow if it has an unknown key: without that key it may be another grant."""
    if not isinstance(row, dict):
        return row
    unknown = _without_comments(row).keys() - _ROW_KEYS[list_name]
    for part, known in _ROW_PART_KEYS.items():
        if isinstance(row.get(part), dict):
            unknown |= {f"{part}.{key}" for key in _without_comments(row[part]).keys() - known}
    if not unknown:
        return row
    reason = f"unexpected key {min(unknown)!r} in a row of {list_name!r}; correct it, or rename it to _comment"
    return RefusedRow(reason, {"metadata": {}, list_name: [row]})


def _permify_problem(fields: Mapping[str, Any]) -> str:
    """Return why the body of a write cannot be read, or "" if it can."""
    if problem := export_problem(fields):
        return problem
    if unknown := fields.keys() - _PERMIFY_KEYS:
        return f"unexpected key {min(unknown)!r} in the body of a write; remove it, or rename it to _comment"
    shapes = (("tuples", list, "a list"), ("attributes", list, "a list"), ("metadata", dict, "an object"))
    for key, kind, expected in (*shapes, ("schema", str, "a text")):
        if not isinstance(fields.get(key), kind | None):
            return f"expected {expected} under {key!r}"
    if unknown := _without_comments(fields.get("metadata") or {}).keys() - _METADATA_KEYS.keys():
        return f"unexpected key {min(unknown)!r} in 'metadata'; remove it, or rename it to _comment"
    return ""


def _is_openfga_write(fields: Mapping[str, Any]) -> bool:
    """Return whether an object is the body of an OpenFGA write, not a row with a ``writes`` key."""
    parts = [fields.get(name) for name in _WRITE_PARTS]
    if any(isinstance(part, dict) and part.keys() & _PART_LISTS for part in parts):
        return True
    # OpenFGA's SDKs list the tuples directly, without ``tuple_keys``.
    return fields.keys() <= _WRITE_KEYS and any(isinstance(part, list) for part in parts)


def _openfga_write(fields: Mapping[str, Any]) -> Body:
    """Return the content of an OpenFGA write."""
    if unknown := fields.keys() - _WRITE_KEYS:
        raise InvalidRequest(f"unexpected key {min(unknown)!r} in the body of a Write call")
    writes, deletes = (_tuple_keys(name, fields.get(name)) for name in _WRITE_PARTS)
    # Mark deletions with an ``operation``, as in a change feed. That rejects them, now and when the file of rejected
    # rows is imported.
    deletions = [{"operation": "OPERATION_DELETE", "tuple": each} for each in deletes if not _is_comment(each)]
    warnings = [
        f"{key} has no effect: the rows go to the command's tenant, and must fit its latest schema"
        for key in _TARGET_KEYS
        if fields.get(key)
    ]
    part = fields.get("writes")
    if isinstance(part, dict) and any(part.get(key) not in (None, "", "ignore") for key in _DUPLICATE_KEYS):
        warnings.append("on_duplicate has no effect: a tuple that is already stored is never an error")
    return Body([*writes, *deletions], warnings=warnings)


def _tuple_keys(name: str, part: Any) -> Sequence[object]:
    """Return the tuples of ``writes`` or ``deletes``, which is either a list or an object with ``tuple_keys``."""
    if part is None or isinstance(part, list):
        return part or ()
    if isinstance(part, dict):
        if unknown := _without_comments(part).keys() - _PART_KEYS:
            raise InvalidRequest(f"unexpected key {min(unknown)!r} in {name!r}")
        lists = [part[key] for key in _PART_LISTS if part.get(key) is not None]
    else:
        lists = [part]  # not a list, so it is refused below
    if not all(isinstance(each, list) for each in lists):
        raise InvalidRequest(f"expected a list under 'tuple_keys' in {name!r}")
    return [row for rows in lists for row in rows]


def _is_comment(value: object, named: Set[str] = frozenset()) -> bool:
    """Return whether a value is an object that has nothing but comments."""
    if not (isinstance(value, dict) and value):
        return False
    for key in value:  # noqa: SIM110 - a generator is slower, and this runs for every row
        if not is_comment_key(key) or key in named:
            return False
    return True


def _without_comments(value: Mapping[str, Any], named: Set[str] = frozenset()) -> dict[str, Any]:
    return {key: item for key, item in value.items() if not is_comment_key(key) or column_name(key) in named}


def _bare_row(row: object, named: Set[str]) -> object:
    """Return a row without its comments and those of its parts, leaving the values of a condition as they are."""
    if not isinstance(row, dict):
        return row
    fields = _without_comments(row, named)
    for key in ("entity", "subject", "value", "condition"):
        # ``value`` is cleaned only if it is a typed value of the API, {"@type": …, "data": …}.
        if isinstance(fields.get(key), dict) and ("@type" in fields[key] or key != "value"):
            fields[key] = _without_comments(fields[key])
    return fields
