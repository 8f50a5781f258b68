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


class Restriction(NamedTuple):
    """A field that restricts a call.

    field: its path; empty for restrictions that the call does not have. synonyms: a regular expression for keys in the
    singular. alternative: another field that can say the same.
    """

    field: str
    synonyms: str = ""
    alternative: str = ""


def key_of(path: str) -> str:
    """The form in which names are compared."""
    words = path.lower().translate(_PUNCTUATION).split()
    steps = [word for word in words if not word.isdigit()]  # without the indexes of lists
    return "".join([step for step in steps[:-1] if step not in WRAPPERS] + steps[-1:])


def restriction_named(rpc: str, path: str) -> Restriction | None:
    """The restriction of an RPC that a name stands for, by its whole path or else by its last part."""
    restrictions = RESTRICTIONS[rpc]
    for name in dict.fromkeys((path, path.replace(".", "_"), path.rpartition(".")[2])):
        if (found := _pattern(rpc).fullmatch(key_of(name))) and found.lastindex:
            return restrictions[(found.lastindex - 1) % len(restrictions)]
    return None


@cache
def _pattern(rpc: str) -> re.Pattern[str]:
    """A group for the names of each restriction, then one for the typos of each, so that an exact name wins."""
    keys = [key_of(each.field).removesuffix("s") for each in RESTRICTIONS[rpc]]
    names = [f"{key}|{each.synonyms}" for key, each in zip(keys, RESTRICTIONS[rpc], strict=True)]
    typos = [typos_of(key) if len(key) >= _MIN_LENGTH_FOR_TYPOS else key for key in keys]
    groups = "|".join(f"({each})" for each in names + typos)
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
    Restriction("entity_id_prefix", _PREFIX),
    Restriction("relations", f"{_RELATION}|permission", "filter.relation"),
    Restriction("snap_token", _SNAPSHOT),
    Restriction("filter", "tuplefilter|tuple|match|where|pattern"),
    Restriction("filter.entity", _ENTITY),
    Restriction("filter.entity.type", _TYPE),
    Restriction("filter.entity.ids", f"{_ID}|ids|filterid"),
    Restriction("filter.subject", "user"),
    Restriction("filter.subject.type", "usertype"),
    Restriction("filter.subject.ids", "userid"),
    Restriction("filter.subject.relation", "subjectrel"),
    Restriction("", "attribute|attributefilter|pending"),
)
_TIMES = (
    Restriction("relationships.starts_at", "starts?at"),
    Restriction("relationships.ends_at", "ends?at|until|expiresat"),
)
_ERASURES = (Restriction("dry_run"), Restriction("keep_bans"), Restriction("node_count", "nodes"))
_TENANTS = Restriction("", f"{_PREFIX}|filter|search|tenantsearch")

RESTRICTIONS: Mapping[str, tuple[Restriction, ...]] = {
    "/ringward.v1.Relationships/Read": _READS,
    "/ringward.v1.Relationships/Count": _READS,
    "/ringward.v1.Feed/Watch": (
        Restriction("entity_types", f"{_TYPE}|{_ENTITY}"),
        Restriction("relations", _RELATION),
        Restriction("snap_token", f"{_SNAPSHOT}|since|resumetoken"),
        Restriction("", f"{_ANY_FILTER}|{_USER}"),
    ),
    "/ringward.v1.Insight/History": (
        Restriction("entity", f"{_ENTITY}|{_TYPE}|{_ID}"),
        Restriction("subject", f"{_SUBJECT}|{_USER}"),
        Restriction("involving", "involve|involved"),
        Restriction("relation", f"{_RELATION}|attribute"),
        Restriction("caller", "author|actor"),
        Restriction("request_id"),
        Restriction("kinds"),
        Restriction("operation", "written|deleted"),
        Restriction("since", _SINCE),
        Restriction("until", _UNTIL),
        Restriction("", _ANY_FILTER),
    ),
    "/ringward.v1.Insight/Decisions": (
        Restriction("entity", f"{_ENTITY}|{_TYPE}|{_ID}"),
        Restriction("subject", f"{_SUBJECT}|{_USER}"),
        Restriction("permission", f"{_RELATION}|action"),
        Restriction("id", "decisionid"),
        Restriction("request_id"),
        Restriction("can", "allowed|denied|verdict|result"),
        Restriction("failed", "onlyfailed"),
        Restriction("since", _SINCE),
        Restriction("until", _UNTIL),
        Restriction("limit"),
        Restriction("", f"{_ANY_FILTER}|caller|actor|involving"),
    ),
    "/ringward.v1.Insight/Explain": (Restriction("at"), Restriction("without")),
    "/ringward.v1.Insight/Replay": (Restriction("schema", "draft"),),
    "/ringward.v1.Insight/CompareSchema": (Restriction("schema_version", "version"),),
    "/ringward.v1.Inspect/ListIds": (Restriction("prefix", f"{_PREFIX}|search"), Restriction("type", _TYPE)),
    "/ringward.v1.Inspect/DescribeCluster": (Restriction("tenant_search", "search"),),
    "/ringward.v1.Inspect/ValidateSchema": (Restriction("find_orphans", "orphan|failonorphan"),),
    "/ringward.v1.Lookup/Filter": (Restriction("", f"scope|{_PREFIX}|{_ID}"),),
    "/ringward.v1.Lookup/Subjects": (
        Restriction("subject_reference.relation", f"{_RELATION}|subjectrelation"),
        Restriction("", f"scope|{_PREFIX}|subjectid"),
    ),
    "/ringward.v1.Backup/ListSchemas": (Restriction("version", "schemaversion"),),
    "/ringward.v1.Backup/ListTenants": (_TENANTS,),
    "/ringward.v1.Bundles/List": (Restriction("", f"{_PREFIX}|filter|name"),),
    "/ringward.v1.Changes/Apply": (
        Restriction("preconditions", "mustexist|mustnotexist|require|forbid"),
        Restriction("not_after"),
        *_TIMES,
        Restriction("", f"dryrun|{_PREFIX}"),
    ),
    "/ringward.v1.Changes/Add": (*_TIMES, Restriction("", "dryrun|notafter|precondition|mustexist|mustnotexist")),
    "/ringward.v1.Changes/Delete": (
        Restriction("", f"dryrun|notafter|precondition|mustexist|mustnotexist|{_ANY_FILTER}"),
    ),
    "/ringward.v1.Erasure/Erase": _ERASURES,
    "/ringward.v1.Erasure/EraseSubject": _ERASURES,
}
"""By the full name of an RPC. Within an RPC, the first restriction that matches counts."""
