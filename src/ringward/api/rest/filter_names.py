"""Lists the fields of ``ringward.v1`` that restrict a call, with the other names that users give them.

The other names come from the clients, the commands' options, and the fields of similar calls. Names are compared as
keys: the path in lower case, without punctuation and without ``filter`` or ``metadata``. So ``filter.entity.type``,
``entityType`` and ``filter[entity_type]`` all have the key ``entitytype``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from typing import NamedTuple

from ringward.api.rest.misspellings import typos_of

WRAPPERS = frozenset(("filter", "filters", "tuplefilter", "match", "where", "query", "options", "params", "metadata"))
"""Keys of objects that only group other fields."""

is_comment = re.compile(r"comments?|(_+|\$)(comment|note)s?(_\w*|\d+)?|//", re.IGNORECASE).fullmatch
"""Matches the keys that a filter may have besides its fields."""

_PUNCTUATION = str.maketrans(".[]", "   ", "-_")
_MIN_LENGTH_FOR_TYPOS = 5  # letters; a shorter name is one typo away from too many other words


class RestrictingField(NamedTuple):
    """A field that restricts a call.

    Attributes:
        field: Its path; empty for restrictions that the call does not have.
        synonyms: A regular expression for its other keys, in the singular.
        alternative: Another field that can express the same restriction.
    """

    field: str
    synonyms: str = ""
    alternative: str = ""


def key_of(path: str) -> str:
    """Return the normalized key by which a name is compared."""
    words = path.lower().translate(_PUNCTUATION).split()
    steps = [word for word in words if not word.isdigit()]  # without the indexes of lists
    return "".join([step for step in steps[:-1] if step not in WRAPPERS] + steps[-1:])


def restriction_named(rpc: str, path: str) -> RestrictingField | None:
    """Return the restriction of an RPC that a name stands for, by its whole path or else by its last part."""
    restrictions = RESTRICTIONS[rpc]
    for name in dict.fromkeys((path, path.replace(".", "_"), path.rpartition(".")[2])):
        found = _pattern(rpc).fullmatch(key_of(name))
        if found and found.lastindex:
            # The pattern has two groups for each restriction; see _pattern.
            return restrictions[(found.lastindex - 1) % len(restrictions)]
    return None


@cache
def _pattern(rpc: str) -> re.Pattern[str]:
    """Return the pattern of an RPC's restrictions.

    It has a group for the names of each restriction, then one for the typos of each, so that an exact name wins.
    """
    keys = [key_of(each.field).removesuffix("s") for each in RESTRICTIONS[rpc]]
    names = [f"{key}|{each.synonyms}" for key, each in zip(keys, RESTRICTIONS[rpc], strict=True)]
    typos = [typos_of(key) if len(key) >= _MIN_LENGTH_FOR_TYPOS else key for key in keys]
    groups = "|".join(f"({each})" for each in names + typos)
    # Require two characters: an empty field or synonym, with the optional plural, would match "" and "s".
    return re.compile(f"(?=..)(?:{groups})s?")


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
    RestrictingField("entity_id_prefix", _PREFIX),
    RestrictingField("relations", f"{_RELATION}|permission", "filter.relation"),
    RestrictingField("snap_token", _SNAPSHOT),
    RestrictingField("filter", "tuplefilter|tuple|match|where|pattern"),
    RestrictingField("filter.entity", _ENTITY),
    RestrictingField("filter.entity.type", _TYPE),
    RestrictingField("filter.entity.ids", f"{_ID}|ids|filterid"),
    RestrictingField("filter.subject", "user"),
    RestrictingField("filter.subject.type", "usertype"),
    RestrictingField("filter.subject.ids", "userid"),
    RestrictingField("filter.subject.relation", "subjectrel"),
    RestrictingField("", "attribute|attributefilter|pending"),
)
_TIMES = (
    RestrictingField("relationships.starts_at", "starts?at"),
    RestrictingField("relationships.ends_at", "ends?at|until|expiresat"),
)
_ERASURES = (RestrictingField("dry_run"), RestrictingField("keep_bans"), RestrictingField("node_count", "nodes"))
_UNDOS = (
    RestrictingField("request_id"),
    RestrictingField("caller", "author|actor"),
    RestrictingField("since", _SINCE),
    RestrictingField("until", _UNTIL),
    RestrictingField("", f"dryrun|{_ANY_FILTER}"),
)
_TENANTS = RestrictingField("", f"{_PREFIX}|filter|search|tenantsearch")

RESTRICTIONS: Mapping[str, tuple[RestrictingField, ...]] = {
    "/ringward.v1.Relationships/Read": _READS,
    "/ringward.v1.Relationships/Count": _READS,
    "/ringward.v1.Feed/Watch": (
        RestrictingField("entity_types", f"{_TYPE}|{_ENTITY}"),
        RestrictingField("relations", _RELATION),
        RestrictingField("snap_token", f"{_SNAPSHOT}|since|resumetoken"),
        RestrictingField("", f"{_ANY_FILTER}|{_USER}"),
    ),
    "/ringward.v1.Insight/History": (
        RestrictingField("entity", f"{_ENTITY}|{_TYPE}|{_ID}"),
        RestrictingField("subject", f"{_SUBJECT}|{_USER}"),
        RestrictingField("involving", "involve|involved"),
        RestrictingField("relation", f"{_RELATION}|attribute"),
        RestrictingField("caller", "author|actor"),
        RestrictingField("request_id"),
        RestrictingField("kinds"),
        RestrictingField("operation", "written|deleted"),
        RestrictingField("since", _SINCE),
        RestrictingField("until", _UNTIL),
        RestrictingField("", _ANY_FILTER),
    ),
    "/ringward.v1.Insight/Decisions": (
        RestrictingField("entity", f"{_ENTITY}|{_TYPE}|{_ID}"),
        RestrictingField("subject", f"{_SUBJECT}|{_USER}"),
        RestrictingField("permission", f"{_RELATION}|action"),
        RestrictingField("id", "decisionid"),
        RestrictingField("request_id"),
        RestrictingField("can", "allowed|denied|verdict|result"),
        RestrictingField("failed", "onlyfailed"),
        RestrictingField("since", _SINCE),
        RestrictingField("until", _UNTIL),
        RestrictingField("limit"),
        RestrictingField("", f"{_ANY_FILTER}|caller|actor|involving"),
    ),
    "/ringward.v1.Insight/Explain": (RestrictingField("at"), RestrictingField("without")),
    "/ringward.v1.Insight/Replay": (RestrictingField("schema", "draft"),),
    "/ringward.v1.Insight/CompareSchema": (RestrictingField("schema_version", "version"),),
    "/ringward.v1.Inspect/ListIds": (RestrictingField("prefix", f"{_PREFIX}|search"), RestrictingField("type", _TYPE)),
    "/ringward.v1.Inspect/DescribeCluster": (RestrictingField("tenant_search", "search"),),
    "/ringward.v1.Inspect/ValidateSchema": (RestrictingField("find_orphans", "orphan|failonorphan"),),
    "/ringward.v1.Lookup/Filter": (RestrictingField("", f"scope|{_PREFIX}|{_ID}"),),
    "/ringward.v1.Lookup/Subjects": (
        RestrictingField("subject_reference.relation", f"{_RELATION}|subjectrelation"),
        RestrictingField("", f"scope|{_PREFIX}|subjectid"),
    ),
    "/ringward.v1.Backup/ListSchemas": (RestrictingField("version", "schemaversion"),),
    "/ringward.v1.Backup/ListTenants": (_TENANTS,),
    "/ringward.v1.Bundles/List": (RestrictingField("", f"{_PREFIX}|filter|name"),),
    "/ringward.v1.Changes/Apply": (
        RestrictingField("preconditions", "mustexist|mustnotexist|require|forbid"),
        RestrictingField("not_after"),
        *_TIMES,
        RestrictingField("", f"dryrun|{_PREFIX}"),
    ),
    "/ringward.v1.Changes/Add": (*_TIMES, RestrictingField("", "dryrun|notafter|precondition|mustexist|mustnotexist")),
    "/ringward.v1.Changes/Delete": (
        RestrictingField("", f"dryrun|notafter|precondition|mustexist|mustnotexist|{_ANY_FILTER}"),
    ),
    "/ringward.v1.Erasure/Erase": _ERASURES,
    "/ringward.v1.Erasure/EraseSubject": _ERASURES,
    "/ringward.v1.Past/Ask": (RestrictingField("time", "asof|at"), RestrictingField("snap_token", _SNAPSHOT)),
    "/ringward.v1.Undo/Plan": _UNDOS,
    "/ringward.v1.Undo/Apply": _UNDOS,
}
"""By the full name of an RPC. Within an RPC, the first restriction that matches counts."""
