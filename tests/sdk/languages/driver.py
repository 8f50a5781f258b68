"""Calls the Python client for the scenarios. The drivers of the other languages speak the same protocol.

Each line of the input is a JSON request with ``op`` and the arguments of the method of ``Driver`` of that name. The
reply is one line: ``{"result": …}``, or ``{"error": …}`` as in ``error_of``. An absent argument is left out of the
client's call; an empty one is passed on. Lines may have megabytes. The runner treats null and ``[]`` as equal.

    subject     "user:ann" (always one entity) | {"set": "team:a", "relation": "member"} | {"everyone": "user"}
    fact        {"entity", "relation", "subject", "starts_at"?, "ends_at"?}, with times in Unix seconds
                | {"entity", "attribute", "value", "kind"}; kind is that of the value or its elements: boolean, string,
                integer or double. Results have no kind.
    selection   a relationship | {"match": {"entity"?, "relation"?, "subject"?, "attribute"?}}; there, an entity or
                subject without a colon is a type
    options     context, contextual (facts), snap_token, schema_version, max_staleness (seconds)
    not_after   in Unix seconds
"""

import json
import sys
from dataclasses import asdict
from datetime import UTC, datetime

import ringward_client as rw
from ringward_client.errors import is_outside_schema

KINDS = {"boolean": bool, "string": str, "integer": int, "double": float}
TIMES = ("starts_at", "ends_at")
ERRORS = (rw.Denied, rw.TooMany, rw.InvalidReference, rw.PreconditionFailed, rw.TooLarge, rw.Unavailable, rw.CallFailed)


class Driver:
    client = commits = plan = None

    def connect(self, address, tenant, timeout, token="", tokens=None):
        """End any watch, and replace the client. address: a URL for a client on REST. timeout: in seconds.

        tokens: what a token function returns call by call; it repeats the last.
        """
        for each in filter(None, (self.commits, self.client)):
            each.close()
        function = tokens and (lambda: tokens.pop(0) if len(tokens) > 1 else tokens[0])
        self.client = rw.Client(address, tenant=tenant, timeout=timeout, token=function or token)

    def using(self, **settings):
        self.client = self.client.using(**settings)

    def check(self, subject, permission, entity, **options):
        return self.client.check(subject_of(subject), permission, entity, **options_of(options))

    def require(self, subject, permission, entity, **options):
        self.client.require(subject_of(subject), permission, entity, **options_of(options))

    def check_many(self, checks, **options):
        """checks: lists of subject, permission and entity."""
        return self.client.check_many([(subject_of(first), *rest) for first, *rest in checks], **options_of(options))

    def filter(self, subject, permission, entities, **options):
        return self.client.filter(subject_of(subject), permission, entities, **options_of(options))

    def lookup_entities(self, subject, permission, entity_type, limit=None, **options):
        found = self.client.lookup_entities(
            subject_of(subject), permission, entity_type, limit=limit, **options_of(options)
        )
        return list(found)

    def lookup_subjects(self, subject_type, permission, entity, relation="", among=(), **options):
        """among: ids for the membership test; ``members`` has those that pass it."""
        found = self.client.lookup_subjects(subject_type, permission, entity, relation=relation, **options_of(options))
        members = [each for each in among if each in found]
        return {
            "ids": sorted(found.ids),
            "everyone": found.everyone,
            "excluded": sorted(found.excluded),
            "members": members,
        }

    def lookup_filter(self, subject, permission, entity_type, columns=(), **options):
        found = self.client.lookup_filter(
            subject_of(subject), permission, entity_type, columns=columns, **options_of(options)
        )
        return plain_condition(found)

    def explain(self, subject, permission, entity, **options):
        found = self.client.explain(subject_of(subject), permission, entity, **options_of(options))
        return {"allowed": found.allowed, "sentence": found.sentence, "evidence": plain_facts(found.evidence)}

    def entities_page(self, subject, permission, entity_type, size, cursor="", **options):
        page = self.client.entities_page(
            subject_of(subject), permission, entity_type, size=size, cursor=cursor, **options_of(options)
        )
        return {"ids": page.ids, "cursor": page.cursor}

    def subjects_page(self, subject_type, permission, entity, size, cursor="", **options):
        page = self.client.subjects_page(
            subject_type, permission, entity, size=size, cursor=cursor, **options_of(options)
        )
        return {"ids": page.ids, "everyone": page.everyone, "excluded": page.excluded, "cursor": page.cursor}

    def permissions(self, subject, entity, **options):
        return self.client.permissions(subject_of(subject), entity, **options_of(options))

    def expand(self, permission, entity, **options):
        return plain_expansion(self.client.expand(permission, entity, **options_of(options)))

    def grants(self, permission, entity, **options):
        of = {"subject": subject_of(options.pop("subject"))} if "subject" in options else {}
        return [*map(plain_grant, self.client.grants(permission, entity, **of, **options_of(options)))]

    def relationships(self, entity=None, relation=None, subject=None, relations=None, **options):
        """options: id_prefix, snap_token and max_staleness."""
        names = relation if relations is None else relations
        return plain_facts(self.client.relationships(entity, names, subject_of(subject), **options))

    def count(self, entity=None, relation=None, subject=None, relations=None, **options):
        """options: as for ``relationships``."""
        return self.client.count(entity, relation if relations is None else relations, subject_of(subject), **options)

    def attributes(self, entity, **options):
        """options: snap_token and max_staleness."""
        return plain_facts(self.client.attributes(entity, **options))

    def current_token(self):
        return self.client.current_token()

    def write(self, facts, reason="", not_after=None):
        return plain_change(self.client.write(*map(value_of, facts), reason=reason, not_after=time_of(not_after)))

    def add(self, facts, reason=""):
        return plain_change(self.client.add(*map(value_of, facts), reason=reason))

    def delete(self, selections, reason="", not_after=None):
        return plain_change(self.client.delete(*map(value_of, selections), reason=reason, not_after=time_of(not_after)))

    def apply(self, reason="", not_after=None, **parts):
        """parts: must_exist, must_not_exist, delete and write."""
        values = {name: [*map(value_of, items)] for name, items in parts.items()}
        return plain_change(self.client.apply(**values, reason=reason, not_after=time_of(not_after)))

    def preview(self, examples=5, **parts):
        """parts: as for ``apply``."""
        values = {name: [*map(value_of, items)] for name, items in parts.items()}
        found = asdict(self.client.preview(**values, examples=examples))
        for change in (each for impact in found["permissions"] for each in impact["changes"]):
            change["as_of"] = change["as_of"] and int(change["as_of"].timestamp())
        return found

    def plan_cascade(self, entities, belongs_to):
        """Keep the plan for ``apply_cascade``, also across ``connect``."""
        self.plan = self.client.plan_cascade(entities, belongs_to=belongs_to)
        return asdict(self.plan)

    def apply_cascade(self, **options):
        """options: lift_restrictions and reason."""
        return asdict(self.client.apply_cascade(self.plan, **options))

    def watch(self, snap_token="", **options):
        """Make the iterator; it need not connect before ``next_commit``.

        options: the lists entity_types and relations, and the flags schemas and heartbeats.
        """
        self.commits = self.client.watch(snap_token, **options)

    def next_commit(self):
        commit = next(self.commits)
        facts = {name: plain_facts(getattr(commit, name)) for name in ("written", "deleted", "pending")}
        return {"snap_token": commit.snap_token, "schema_version": commit.schema_version, **facts}

    def write_schema(self, schema, **options):
        return self.client.write_schema(schema, **options)

    def read_schema(self, version=""):
        return self.client.read_schema(version)

    def create_tenant(self, tenant, name):
        self.client.create_tenant(tenant, name)

    def delete_tenant(self, tenant):
        self.client.delete_tenant(tenant)

    def tenants(self):
        return [{"id": each.id, "name": each.name} for each in self.client.tenants()]


def subject_of(given):
    if not isinstance(given, dict):
        return given
    return rw.Everyone(given["everyone"]) if "everyone" in given else rw.SubjectSet(given["set"], given["relation"])


def value_of(given):
    """A fact or a selection."""
    if "match" in given:
        return rw.Match(**given["match"] | {"subject": subject_of(given["match"].get("subject"))})
    if "attribute" in given:
        return rw.Attribute(given["entity"], given["attribute"], given["value"], KINDS[given["kind"]])
    times = {name: datetime.fromtimestamp(given[name], UTC) for name in TIMES if name in given}
    return rw.Relationship(given["entity"], given["relation"], subject_of(given["subject"]), **times)


def options_of(given):
    return given | {"contextual": [*map(value_of, given.get("contextual", ()))]}


def plain_facts(facts):
    return [plain_fact(each) for each in facts]


def plain_fact(fact):
    if isinstance(fact, rw.Attribute):
        return {"entity": fact.entity, "attribute": fact.name, "value": fact.value}
    times = {name: int(time.timestamp()) for name in TIMES if (time := getattr(fact, name))}
    return {"entity": fact.entity, "relation": fact.relation, "subject": plain_subject(fact.subject), **times}


def plain_subject(subject):
    match subject:
        case rw.Everyone(kind):
            return {"everyone": kind}
        case rw.SubjectSet(entity, relation):
            return {"set": entity, "relation": relation}
    return subject


def plain_expansion(found):
    """The fields that an operator does not use may be left out."""
    return {
        **{name: getattr(found, name) for name in ("entity", "permission", "operator", "values")},
        "children": [*map(plain_expansion, found.children)],
        "subjects": [*map(plain_subject, found.subjects)],
    }


def plain_grant(grant):
    names = ("condition", "effect", "direct", "chain", "partial", "bannable", "required")
    return plain_fact(grant) | {name: getattr(grant, name) for name in names}


def time_of(seconds):
    return None if seconds is None else datetime.fromtimestamp(seconds, UTC)


def plain_condition(found):
    """The fields that an operator does not use may be left out."""
    operands = [*map(plain_condition, found.operands)]
    return {"operator": found.operator, "operands": operands, "column": found.column, "values": found.values}


def plain_change(token):
    return {"snap_token": token, "deleted": token.deleted}


def error_of(error):
    """kind: the first of ``ERRORS`` that fits, or ``Other`` for a value that cannot be sent. code: gRPC's number."""
    reply = {"kind": next((each.__name__ for each in ERRORS if isinstance(error, each)), "Other"), "text": str(error)}
    if isinstance(error, rw.CallFailed):
        reply |= {"code": error.code.value[0], "reason": error.reason, "outside_schema": is_outside_schema(error)}
    return reply


if __name__ == "__main__":
    driver = Driver()
    for request in map(json.loads, sys.stdin):
        try:
            answer = {"result": getattr(driver, request.pop("op"))(**request)}
        except (*ERRORS, ValueError, TypeError) as failure:
            answer = {"error": error_of(failure)}
        print(json.dumps(answer), flush=True)  # noqa: T201 - the protocol
