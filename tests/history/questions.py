"""Asks random questions about a past moment, and compares each answer or refusal with the model."""

import re
from datetime import datetime
from math import inf

from ringward.api.errors import INVALID, NOT_FOUND, status_of
from ringward.convert import attribute_from_proto, context_from_proto, relationship_from_proto
from ringward.engine.decisions import ALLOWED, FAILED
from ringward.model.check import Question
from ringward.model.errors import AuthzError
from ringward.model.periods import ALWAYS
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.ringward.v1.past_pb2 import PastRequest
from ringward.storage.reads import AttributeFilter, TupleFilter
from tests.history.clocked_node import timestamp
from tests.history.model import Grant, matches
from tests.history.vocabulary import DOCS, FILTERS, PERMISSIONS, USERS, filter_message
from tests.support.client import DEPTH, context
from tests.support.naive import NaiveEvaluator

KINDS = (
    *("check", "explain", "subject_permission", "lookup_entity", "lookup_subject", "subjects"),
    *("read_relationships", "count_relationships", "read_attributes"),
)
CAUSES = {"collection": "garbage|collect", "erasure": "eras", "deletion": "delet", "no schema": "schema"}

_STRANGER = "zoe"  # in no row
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{3,6})?Z")


def allows(moment, doc, permission, user, given):
    """Return what the naive evaluator says."""
    naive = NaiveEvaluator(moment.schema.compiled, moment.tuples, moment.attributes, context_from_proto(given))
    outcome = naive.outcome(Question(EntityRef("doc", doc), permission, SubjectRef("user", user)))
    assert outcome != FAILED, "the vocabulary has no cycles and no mistyped values"
    return outcome == ALLOWED


def ends_of_past(tenant, collected_until):
    """Return, for each cause, the time before which it justifies a refusal."""
    return {
        "collection": collected_until,
        "erasure": tenant.erased_until,
        "deletion": tenant.deleted_at,
        "no schema": tenant.first_schema_time,
    }


class PastQuestion:
    """One random question. Each method that is named as a kind asks it, and asserts that the answer is the model's."""

    def __init__(self, node, tenant, random, seen):
        self._node = node
        self._tenant = tenant
        self._random = random
        self._seen = seen
        self._kind = random.choice(KINDS)
        self._doc = random.choice(DOCS)
        self._user = random.choice([*USERS, _STRANGER])
        self._permission = random.choice(["view", *PERMISSIONS])
        self._context = context(data={"limit": random.choice([0.5, 5, 50])})
        self._filters = {
            kind: random.choice([each for each in FILTERS if isinstance(each, kind)])
            for kind in (TupleFilter, AttributeFilter)
        }
        self._moment = None
        self._erased = set()  # the subjects whose rows were removed after the moment
        self._as_of = {}

    async def verify(self, time, token, collected_until):
        """Ask about a time, or by a token that stands for it."""
        try:
            await self._verify_answer(time, token)
        except AuthzError as error:
            refusal = error
        else:
            return
        ends = ends_of_past(self._tenant, collected_until)
        causes = [cause for cause, end in ends.items() if time < end and re.search(CAUSES[cause], str(refusal))]
        assert causes, f"{self._kind} at {time} is refused: {refusal!r}, but the past ends at {ends}"
        self._seen.update(f"refused: {cause}" for cause in causes)
        # Without a schema, no moment can be answered.
        if self._tenant.schema is None:
            return
        assert status_of(refusal) == INVALID or (status_of(refusal) == NOT_FOUND and time < ends["no schema"])
        earliest = max(datetime.fromisoformat(text).timestamp() for text in _TIME.findall(str(refusal)))
        assert time < earliest < max(ends.values()) + 0.001, f"{refusal!r}, but the past ends at {ends}"
        await self._verify_answer(earliest, "")

    async def _verify_answer(self, time, token):
        tenant = self._tenant
        self._moment = moment = tenant.at(time)
        self._erased = {each.subject for each in tenant.erasures if each.has_removed_rows and time < each.began}
        self._as_of = {"snap_token": token} if token else {"time": timestamp(time)}
        await getattr(self, self._kind)()
        present = tenant.at(self._node.now)
        stored = next(each for each in reversed(tenant.states) if each.time <= time)
        cases = {
            self._kind: True,
            "by token": bool(token),
            "answered with other rows than today's": moment.rows != present.rows,
            "answered with another schema than today's": moment.schema.compiled is not present.schema.compiled,
            "answered after a start or end": moment.rows != stored.rows,
            "answered after an erasure": bool(tenant.erasures),
            "answered across an erasure": bool(self._erased),
            "answered after the tenant's deletion": tenant.deleted_at > -inf,
        }
        self._seen.update(case for case, holds in cases.items() if holds)

    async def _ask(self, **question):
        tenant = self._tenant
        moment = self._moment
        request = PastRequest(tenant_id=tenant.name, **self._as_of, **{self._kind: question})
        response = await self._node.call("Past/Ask", request)
        assert moment.schema, "answered without a schema"
        assert moment.time > tenant.deleted_at, "answered across the tenant's deletion"
        assert response.moment.erased_subjects_missing == bool(self._erased)
        assert response.moment.time == timestamp(moment.time)
        assert response.moment.schema_version == moment.schema.id
        assert response.WhichOneof("answer") == self._kind
        return getattr(response, self._kind)

    async def _pages(self, **question):
        size = self._random.choice([1, 2, 5, 50])
        pages = [await self._ask(**question, page_size=size)]
        while token := pages[-1].continuous_token:
            self._seen["a further page"] += 1
            assert len(pages) < 50, "the pages don't end"
            pages.append(await self._ask(**question, page_size=size, continuous_token=token))
        return pages

    def _allows(self, *, doc=None, permission=None, user=None):
        permission = permission or self._permission
        return allows(self._moment, doc or self._doc, permission, user or self._user, self._context)

    def _assert_verdict(self, is_allowed, *, doc=None, permission=None, user=None):
        """Assert that a verdict is the model's, or else denies an erased user."""
        is_erased = ("user", user or self._user) in self._erased
        assert is_allowed == self._allows(doc=doc, permission=permission, user=user) or (is_erased and not is_allowed)

    def _is_erased(self, key):
        """Return whether a read may lack a row, or show it with other times."""
        return key[3:5] in self._erased and not key[5] if isinstance(key, RelationTuple) else key[:2] in self._erased

    def _of_subject(self):
        return {"metadata": {"depth": DEPTH}, "subject": {"type": "user", "id": self._user}, "context": self._context}

    def _entity(self):
        return {"type": "doc", "id": self._doc}

    def _users(self):
        """Return the ids of users, in order. ``*`` is one of them if the schema declares no wildcard."""
        return USERS if any(self._moment.schema.compiled.entities["doc"].wildcards.values()) else ("*", *USERS)

    async def check(self):
        answer = await self._ask(**self._of_subject(), entity=self._entity(), permission=self._permission)
        self._assert_verdict(answer.can == base.CHECK_RESULT_ALLOWED)
        self._seen["allowed" if self._allows() else "denied"] += 1
        return answer

    async def explain(self):
        assert (await self.check()).schema_version == self._moment.schema.id

    async def subject_permission(self):
        question = self._of_subject()
        question["metadata"]["only_permission"] = True
        answer = await self._ask(**question, entity=self._entity())
        assert answer.results.keys() == set(PERMISSIONS)
        for name, result in answer.results.items():
            self._assert_verdict(result == base.CHECK_RESULT_ALLOWED, permission=name)

    async def lookup_entity(self):
        pages = await self._pages(**self._of_subject(), entity_type="doc", permission=self._permission)
        found = [doc for page in pages for doc in page.entity_ids]
        assert sorted(found) == [doc for doc in DOCS if doc in found]
        for doc in DOCS:
            self._assert_verdict(doc in found, doc=doc)

    async def _pages_of_subjects(self):
        return await self._pages(
            metadata={"depth": DEPTH},
            entity=self._entity(),
            permission=self._permission,
            subject_reference={"type": "user"},
            context=self._context,
        )

    async def lookup_subject(self):
        found = [user for page in await self._pages_of_subjects() for user in page.subject_ids]
        allowed = [user for user in self._users() if self._allows(user=user)]
        if not self._allows(user=_STRANGER):
            self._assert_users(found, are_allowed=True)
            return
        # This call cannot say "everyone except". It lists the allowed users that occur in a relationship.
        named = {row.subject_id for row in self._moment.tuples if not self._is_erased(row)}
        named -= {each.id for each in self._erased}
        assert named.intersection(allowed) - {"*"} <= set(found) - {"*"} <= set(allowed)
        assert "*" not in found or "*" in allowed or allowed == list(USERS)

    async def subjects(self):
        pages = await self._pages_of_subjects()
        is_everyone = self._allows(user=_STRANGER)
        assert {page.everyone for page in pages} == {is_everyone}
        found = [user for page in pages for user in (page.excluded_ids if is_everyone else page.subject_ids)]
        self._assert_users(found, are_allowed=not is_everyone)
        self._seen["everyone is allowed"] += is_everyone

    def _assert_users(self, found, *, are_allowed):
        """Assert that a list has the allowed users, or the denied ones."""
        assert sorted(found) == [user for user in self._users() if user in found]
        for user in self._users():
            self._assert_verdict((user in found) == are_allowed, user=user)

    async def read_relationships(self):
        where = self._filters[TupleFilter]
        listed = [each for page in await self._pages(filter=filter_message(where)) for each in page.relationships]
        found = {}
        for message in listed:
            key, period = relationship_from_proto(message)
            is_permanent = not message.pending and period.ends_at is None
            found[key] = Grant(ALWAYS if is_permanent else period, message.pending)
        assert len(listed) == len(found)
        stored = {key: row for key, row in self._moment.rows.items() if matches(where, key)}
        assert all(found.get(key) == stored.get(key) for key in {*found, *stored} if not self._is_erased(key))

    async def count_relationships(self):
        where = self._filters[TupleFilter]
        answer = await self._ask(filter=filter_message(where))
        stored = [key for key in self._moment.tuples if matches(where, key)]
        assert sum(not self._is_erased(key) for key in stored) <= answer.count <= len(stored)

    async def read_attributes(self):
        where = self._filters[AttributeFilter]
        pages = await self._pages(metadata={}, filter=filter_message(where))
        found = [attribute_from_proto(each) for page in pages for each in page.attributes]
        stored = [each for each in self._moment.attributes if matches(where, each.key)]
        assert sorted(found) == sorted(each for each in stored if each in found or not self._is_erased(each.key))
