"""Finds the field that an unknown JSON name was meant to be; ``field_policy.py`` decides what follows.

One table lists the fields whose loss would do harm, with the other names that users give them. Plurals and single typos
count too. There are two kinds of field:

- A *restriction* narrows a call, as a filter does. Its other names come from the clients, the commands' options, and
  the fields of similar calls. They are compared as keys: the path in lower case, without punctuation and without
  ``filter`` or ``metadata``. So ``filter.entity.type``, ``entityType`` and ``filter[entity_type]`` are ``entitytype``.
- A *part of a context* gives a check more facts. Clients put their own values beside those, so a name counts only if
  its value has the right shape, and the right field has no value.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, NamedTuple

from google.protobuf.descriptor import Descriptor

WRAPPERS = frozenset(("filter", "filters", "tuplefilter", "match", "where", "query", "options", "params", "metadata"))
"""Keys of objects that only group other fields."""

BLANKS: tuple[object, ...] = (None, "", [], {})
"""The JSON values that say nothing. ``false`` and ``0`` are not among them."""

_PUNCTUATION = str.maketrans(".[]", "   ", "-_")
_MIN_LENGTH_FOR_TYPOS = 5  # letters; a shorter name is one typo away from too many other words


class Spelling(NamedTuple):
    """How to recognize a field under another name.

    Attributes:
        field: Its path; empty for restrictions that the call does not have.
        synonyms: A regular expression for its other names, in the singular.
        alternative: Another field that can express the same restriction.
        fits: For a part of a context, tests whether a value has its shape. None for a restriction.
    """

    field: str
    synonyms: str = ""
    alternative: str = ""
    fits: Callable[[Any], bool] | None = None

    def is_meant(self, name: str, members: Mapping[str, Any]) -> bool:
        """Return whether this is a part of a context, and an unknown member of an object stands for it."""
        return (
            self.fits is not None
            and members[name] not in BLANKS
            and ("." in self.field or members.get(self.field) in BLANKS)
            and self.fits(members[name])
            and bool(_context_pattern(self.field, self.synonyms).fullmatch(name))
        )


@cache
def restrictions_of(request: Descriptor) -> tuple[Spelling, ...]:
    """Return the restrictions of a type of request."""
    return tuple(each for each in _SPELLINGS.get(request.full_name, ()) if each.fits is None)


def restriction_named(path: str, request: Descriptor) -> Spelling | None:
    """Return the restriction that a name stands for, by its whole path or else by its last part."""
    restrictions = restrictions_of(request)
    for name in dict.fromkeys((path, path.replace(".", "_"), path.rpartition(".")[2])):
        found = _restriction_pattern(request).fullmatch(key_of(name))
        if found and found.lastindex:
            # The pattern has two groups for each restriction.
            return restrictions[(found.lastindex - 1) % len(restrictions)]
    return None


def context_part_named(name: str, members: Mapping[str, Any], message: Descriptor) -> Spelling | None:
    """Return the part of a context that an unknown member of a message stands for, if any."""
    return next((each for each in _context_parts(message) if each.is_meant(name, members)), None)


def key_of(path: str) -> str:
    """Return the normalized key by which the name of a restriction is compared."""
    words = path.lower().translate(_PUNCTUATION).split()
    steps = [word for word in words if not word.isdigit()]  # without the indexes of lists
    return "".join([step for step in steps[:-1] if step not in WRAPPERS] + steps[-1:])


def is_object(value: Any) -> bool:
    """Return whether a JSON value is an object."""
    return isinstance(value, dict)


def _typos_of(word: str) -> str:
    """Return a regular expression for a word with up to one letter added, dropped, replaced or transposed.

    Unlike difflib, it is fast enough for a body with many unknown names.
    """
    cuts = [(word[:at], word[at:]) for at in range(len(word) + 1)]
    # At each cut: drop or replace the next letter, add one, or swap the next two.
    return "|".join(f"{head}(?:.?{tail[1:]}|.{tail}|{tail[1::-1]}{tail[2:]})" for head, tail in cuts)


@cache
def _restriction_pattern(request: Descriptor) -> re.Pattern[str]:
    """Return a group for the names of each restriction, then one for the typos of each, so that an exact name wins."""
    restrictions = restrictions_of(request)
    keys = [key_of(each.field).removesuffix("s") for each in restrictions]
    names = [f"{key}|{each.synonyms}" for key, each in zip(keys, restrictions, strict=True)]
    typos = [_typos_of(key) if len(key) >= _MIN_LENGTH_FOR_TYPOS else key for key in keys]
    groups = "|".join(f"({each})" for each in names + typos)
    # Require two characters: an empty field or synonym, with the optional plural, would match "" and "s".
    return re.compile(f"(?=..)(?:{groups})s?")


@cache
def _context_pattern(field: str, synonyms: str) -> re.Pattern[str]:
    typos = _typos_of(field.removesuffix("s"))
    # "content" is one typo away from "context", but is a word of its own. A name may have a prefix, as in
    # "contextual_tuples".
    return re.compile(f"(?!contents?$)(?:context(?:ual)?[-_]?)?(?:{typos}|{synonyms})s?", re.IGNORECASE)


@cache
def _context_parts(message: Descriptor) -> tuple[Spelling, ...]:
    """Return the parts of a context that unknown members of this type of message may stand for."""
    context = message.fields_by_name.get("context")
    if context and context.message_type and context.message_type.full_name == "base.v1.Context":
        # A request: tuples or attributes may stand beside its context instead of inside it.
        misplaced = (part._replace(field=f"context.{part.field}") for part in _CONTEXT_PARTS[:2])
        return (
            Spelling("context", "ctx|request_?context", fits=_is_context),
            *misplaced,
            Spelling("context.data", "ctx_?data", fits=is_object),
        )
    if re.fullmatch(r"base\.v1\.Permission(BulkCheckRequestItem|\w+RequestMetadata)", message.full_name):
        # An item of a bulk check, or the metadata: a context here belongs at the top of the request.
        return (Spelling("context of the request", "context", fits=_is_context),)
    if re.fullmatch(r"base\.v1\.\w+Value", message.full_name):
        return (Spelling("data", r"\w{0,16}value|val|item", fits=lambda _: True),)
    return _SPELLINGS.get(message.full_name, ())


def _is_text(value: Any) -> bool:
    return isinstance(value, str)


def _is_facts(value: Any) -> bool:
    """Return whether a value looks like tuples or attributes: a list or one, as objects, texts or ``tuple_keys``."""
    first = value[0] if isinstance(value, list) else value
    if is_object(first):
        return not first.keys().isdisjoint(("entity", "relation", "attribute", "tuple_keys"))
    return _is_text(first) and bool(re.match(r"\w+:[^#$]+[#$]\w+[@|]", first))


def _is_context(value: Any) -> bool:
    """Return whether a value is an object with a part of a context under its right name."""
    return is_object(value) and any(
        part.fits(value[part.field]) for part in _CONTEXT_PARTS if part.fits and value.get(part.field)
    )


_PREFIX = "(?:entity)?(?:id)?(?:prefix|startswith)"
_TYPE = "type|(?:entity|object|resource)type"
_ID = "(?:entity|object|resource)id"
_ENTITY = "entity|entitie|object|resource"
_RELATION = "rel|relation|relationname"
_SUBJECT = "subject(?:type|id|relation)?"
_USER = "user(?:type|id)?"
_SNAPSHOT = "at|snap|snapshot(?:token)?"
_SINCE = "from|after|start(?:time)?"
_UNTIL = "to|before|end(?:time)?"
_ANY_FILTER = "|".join((_PREFIX, _TYPE, _ID, _ENTITY, _RELATION, _SUBJECT, "attribute|filter|match|where|pattern"))

_READS = (
    Spelling("entity_id_prefix", _PREFIX),
    Spelling("relations", f"{_RELATION}|permission", "filter.relation"),
    Spelling("snap_token", _SNAPSHOT),
    Spelling("filter", "tuplefilter|tuple|match|where|pattern"),
    Spelling("filter.entity", _ENTITY),
    Spelling("filter.entity.type", _TYPE),
    Spelling("filter.entity.ids", f"{_ID}|ids|filterid"),
    Spelling("filter.subject", "user"),
    Spelling("filter.subject.type", "usertype"),
    Spelling("filter.subject.ids", "userid"),
    Spelling("filter.subject.relation", "subjectrel"),
    Spelling("", "attribute|attributefilter|pending"),
)
_TIMES = (
    Spelling("relationships.starts_at", "starts?at"),
    Spelling("relationships.ends_at", "ends?at|until|expiresat"),
)
_CONTEXT_PARTS = (
    Spelling("tuples", "tuple|tuple_?key|relation|relationship", fits=_is_facts),
    Spelling("attributes", "attribute|attr", fits=_is_facts),
    Spelling("data", "value", fits=is_object),
)

_SPELLINGS: Mapping[str, tuple[Spelling, ...]] = {
    "base.v1.Context": _CONTEXT_PARTS,
    "base.v1.Attribute": (Spelling("attribute", ".{1,64}", fits=_is_text),),  # one without a name has no effect
    "base.v1.Subject": (Spelling("relation", "rel|relationship|(?:subject|optional)_?relation", fits=_is_text),),
    "ringward.v1.ReadRelationshipsRequest": _READS,
    "ringward.v1.CountRelationshipsRequest": _READS,
    "ringward.v1.FeedRequest": (
        Spelling("entity_types", f"{_TYPE}|{_ENTITY}"),
        Spelling("relations", _RELATION),
        Spelling("snap_token", f"{_SNAPSHOT}|since|resumetoken"),
        Spelling("", f"{_ANY_FILTER}|{_USER}"),
    ),
    "ringward.v1.HistoryRequest": (
        Spelling("entity", f"{_ENTITY}|{_TYPE}|{_ID}"),
        Spelling("subject", f"{_SUBJECT}|{_USER}"),
        Spelling("involving", "involve|involved"),
        Spelling("relation", f"{_RELATION}|attribute"),
        Spelling("caller", "author|actor"),
        Spelling("request_id"),
        Spelling("kinds"),
        Spelling("operation", "written|deleted"),
        Spelling("since", _SINCE),
        Spelling("until", _UNTIL),
        Spelling("", _ANY_FILTER),
    ),
    "ringward.v1.DecisionsRequest": (
        Spelling("entity", f"{_ENTITY}|{_TYPE}|{_ID}"),
        Spelling("subject", f"{_SUBJECT}|{_USER}"),
        Spelling("permission", f"{_RELATION}|action"),
        Spelling("id", "decisionid"),
        Spelling("request_id"),
        Spelling("can", "allowed|denied|verdict|result"),
        Spelling("failed", "onlyfailed"),
        Spelling("since", _SINCE),
        Spelling("until", _UNTIL),
        Spelling("limit"),
        Spelling("", f"{_ANY_FILTER}|caller|actor|involving"),
    ),
    "ringward.v1.ExplainRequest": (Spelling("at"), Spelling("without")),
    "ringward.v1.ReplayRequest": (Spelling("schema", "draft"),),
    "ringward.v1.CompareSchemaRequest": (Spelling("schema_version", "version"),),
    "ringward.v1.ListIdsRequest": (Spelling("prefix", f"{_PREFIX}|search"), Spelling("type", _TYPE)),
    "ringward.v1.DescribeClusterRequest": (Spelling("tenant_search", "search"),),
    "ringward.v1.ValidateSchemaRequest": (Spelling("find_orphans", "orphan|failonorphan"),),
    "ringward.v1.FilterRequest": (Spelling("", f"scope|{_PREFIX}|{_ID}"),),
    "base.v1.PermissionLookupSubjectRequest": (
        Spelling("subject_reference.relation", f"{_RELATION}|subjectrelation"),
        Spelling("", f"scope|{_PREFIX}|subjectid"),
    ),
    "ringward.v1.BackupListSchemasRequest": (Spelling("version", "schemaversion"),),
    "ringward.v1.BackupListTenantsRequest": (Spelling("", f"{_PREFIX}|filter|search|tenantsearch"),),
    "ringward.v1.BundleListRequest": (Spelling("", f"{_PREFIX}|filter|name"),),
    "ringward.v1.ApplyRequest": (
        Spelling("preconditions", "mustexist|mustnotexist|require|forbid"),
        Spelling("not_after"),
        *_TIMES,
        Spelling("", f"dryrun|{_PREFIX}"),
    ),
    "ringward.v1.AddRequest": (*_TIMES, Spelling("", "dryrun|notafter|precondition|mustexist|mustnotexist")),
    "ringward.v1.DeleteRequest": (Spelling("", f"dryrun|notafter|precondition|mustexist|mustnotexist|{_ANY_FILTER}"),),
    "ringward.v1.EraseSubjectRequest": (
        Spelling("dry_run"),
        Spelling("keep_bans"),
        Spelling("lift_bans"),
        Spelling("node_count", "nodes"),
    ),
    "ringward.v1.PastRequest": (Spelling("time", "asof|at"), Spelling("snap_token", _SNAPSHOT)),
    "ringward.v1.CascadeRequest": (
        Spelling("belongs_to", "cascade|links|relations"),
        Spelling("", f"dryrun|{_ANY_FILTER}"),
    ),
    "ringward.v1.UndoRequest": (
        Spelling("request_id"),
        Spelling("caller", "author|actor"),
        Spelling("since", _SINCE),
        Spelling("until", _UNTIL),
        Spelling("", f"dryrun|{_ANY_FILTER}"),
    ),
}
"""By the full name of a type of message. Within a type, the first spelling that matches counts."""
