"""Makes random calls to a node, and the same changes in the model of each tenant."""

from contextlib import suppress
from itertools import count
from math import floor, inf
from unittest.mock import patch

import pytest

from ringward.convert import attribute_to_proto, period_to_proto, tuple_to_proto
from ringward.model.erasure import REDACTED
from ringward.model.errors import FailedPrecondition, NotFound
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import backup_pb2, changes_pb2, erasure_pb2
from ringward.storage.reads import TupleFilter
from tests.history.clocked_node import TICK_S, timestamp
from tests.history.model import Actor, Erased, Grant, SchemaVersion, TenantModel, admits, matches, settled
from tests.history.questions import PastQuestion, allows, ends_of_past
from tests.history.undoing import Selection, key_text, rows_to_undo, verify_undo
from tests.history.vocabulary import (
    ATTRIBUTES,
    DOCS,
    ERASABLE,
    FILTERS,
    NARROW_FILTERS,
    SCHEMAS,
    TUPLES,
    USERS,
    filter_message,
)
from tests.support.client import check_request, context

_CALLERS = ("app", "sync", "operator")
_WEIGHTS = {
    "write": 5,
    "apply": 12,
    "add": 4,
    "delete": 5,
    "wait": 8,
    "apply_transitions": 2,
    "write_schema": 3,
    "erase": 2,
    "collect_garbage": 1.5,
    "delete_tenant": 0.5,
    "check_present": 2,
    "ask": 12,
    "undo": 14,
}


class Interrupted(Exception):
    """Ends an erasure between its two commits."""


REFUSED = "refused for an unknown ban"


class RandomHistory:
    """A history of two tenants. Each step is one of the methods that ``weights`` names.

    Args:
        seen: Counts the cases that have occurred.
    """

    weights = _WEIGHTS

    def __init__(self, node, random, seen):
        self._node = node
        self._random = random
        self._seen = seen
        self._tenants = [TenantModel("acme"), TenantModel("other")]
        self._start = node.now
        self._numbers = count(1)
        self._tokens = {}  # by the time of their write, of either tenant
        self._undo_times = set()
        self._collected_until = -inf

    async def run(self, steps):
        for _ in range(steps):
            (tenant,) = self._random.choices(self._tenants, [6, 1])
            (step,) = self._random.choices(list(self.weights), list(self.weights.values()))
            if tenant.schema is None and step != "ask":
                step = self._random.choice(["write_schema", "restore_schema"])
            self._node.wait()
            self._log(step, tenant.name)
            await getattr(self, step)(tenant)
            await self._notice_transitions(tenant)
        await self._verify_stored_rows()

    def _log(self, *parts):
        """Print a step, which pytest shows if the test fails."""
        print(self._node.now, *parts)  # noqa: T201

    def _actor(self):
        is_reused = self._random.random() < 0.25
        request_id = self._random.choice(["job-a", "job-b"]) if is_reused else f"call-{next(self._numbers)}"
        return Actor(self._random.choice(_CALLERS), request_id)

    def _some(self, items, most):
        return self._random.sample(items, self._random.randint(0, min(most, len(items))))

    def _grants(self, tenant, most):
        """Return relationships that the schema admits, often stored ones, with random times."""
        keys = [*self._some(TUPLES, most), *self._some([key for key in TUPLES if key in tenant.rows], 2)]
        return {key: Grant(self._period()) for key in keys if admits(tenant.schema, key, Grant(ALWAYS))}

    def _period(self):
        start = floor(self._node.now) + self._random.randint(-2, 4)
        end = start + self._random.choice([1, 2, 4, 8, 100])
        return self._random.choice([ALWAYS, ALWAYS, Period(start, None), Period(None, end), Period(start, end)])

    def _attributes(self, tenant):
        chosen = {each.key: each for each in self._some(ATTRIBUTES, 3) if admits(tenant.schema, each.key, each.value)}
        return list(chosen.values())

    async def _change(self, tenant, method, request, rows):
        """Make a call that is to write the rows, and to delete those that are None."""
        actor = self._actor()
        self._log("   ", actor, {key_text(key): row for key, row in rows.items()})
        response = await self._node.call(method, request, actor)
        await self._notice_transitions(tenant)
        tenant.change(self._node.now, actor, rows)
        self._tokens[self._node.now] = response.snap_token

    async def _notice_transitions(self, tenant):
        """Follow the node if a call has applied the due starts and ends, which it may do before its own work."""
        if tenant.is_due(self._node.now) and await self._node.has_just_applied_transitions(tenant.name):
            self._log("    transitions are applied")
            tenant.apply_transitions(self._node.now)

    async def _verify_stored_rows(self):
        for tenant in self._tenants:
            assert await self._node.stored_rows(tenant.name) == tenant.rows

    async def write(self, tenant):
        keys = self._grants(tenant, 6)
        attributes = self._attributes(tenant)
        request = pb.DataWriteRequest(
            tenant_id=tenant.name,
            metadata={},
            tuples=map(tuple_to_proto, keys),
            attributes=map(attribute_to_proto, attributes),
        )
        rows = dict.fromkeys(keys, Grant(ALWAYS)) | {each.key: each.value for each in attributes}
        await self._change(tenant, "Data/Write", request, rows)

    async def apply(self, tenant):
        deletes = [*self._grants(tenant, 1), *self._some(NARROW_FILTERS, 1)] if self._random.random() < 0.3 else []
        grants = self._grants(tenant, 4)
        attributes = self._attributes(tenant)
        request = changes_pb2.ApplyRequest(
            tenant_id=tenant.name,
            deletes=map(_data_filter, deletes),
            relationships=_writes(grants),
            attributes=map(attribute_to_proto, attributes),
        )
        if self._random.random() < 0.1:
            request.preconditions.add(must_not_exist=_data_filter(TupleFilter("doc", ("none",))))
        rows = _deleted_by(deletes, tenant) | grants | {each.key: each.value for each in attributes}
        await self._change(tenant, "Changes/Apply", request, rows)

    async def add(self, tenant):
        now = self._node.now
        grants = {}
        rows = {}
        for key, grant in self._grants(tenant, 3).items():
            joined = grant.period.union((settled(tenant.rows.get(key), now) or grant).period)
            if grant.period.has_ended(now):
                grants[key] = grant
            elif joined is not None:
                grants[key] = grant
                rows[key] = Grant(joined)
        request = changes_pb2.AddRequest(tenant_id=tenant.name, relationships=_writes(grants))
        await self._change(tenant, "Changes/Add", request, rows)

    async def delete(self, tenant):
        keys = list(self._grants(tenant, 1))
        deletes = keys if keys and self._random.random() < 0.4 else [self._random.choice(FILTERS)]
        request = changes_pb2.DeleteRequest(tenant_id=tenant.name, filters=map(_data_filter, deletes))
        await self._change(tenant, "Changes/Delete", request, _deleted_by(deletes, tenant))

    async def wait(self, _tenant):
        # The next step then comes just before a whole second, or exactly at one.
        ticks_early = self._random.choice([1, 2, 30])
        self._node.wait(self._random.choice([2, 2, 4]) - self._node.now % 1 - ticks_early * TICK_S)

    async def apply_transitions(self, tenant):
        await self._node.storage.apply_due(tenant.name)

    async def write_schema(self, tenant):
        text = self._random.choice(list(SCHEMAS))
        request = pb.SchemaWriteRequest(tenant_id=tenant.name, schema=text)
        response = await self._node.call("Schema/Write", request, self._actor())
        tenant.write_schema(self._node.now, SchemaVersion(response.schema_version, SCHEMAS[text]))

    async def restore_schema(self, tenant):
        """Begin a restore, whose schema keeps a date at which this store did not have the tenant."""
        text = self._random.choice(list(SCHEMAS))
        version = f"restored-{next(self._numbers)}"
        record = {"version": version, "schema": text, "created_at": timestamp(self._start - 10)}
        request = backup_pb2.BackupWriteSchemasRequest(tenant_id=tenant.name, versions=[record])
        await self._node.call("Backup/WriteSchemas", request, self._actor())
        tenant.write_schema(self._node.now, SchemaVersion(version, SCHEMAS[text]))

    async def erase(self, tenant):
        node = self._node
        began = node.now
        subject = self._random.choice(ERASABLE)
        is_interrupted = self._random.random() < 0.5
        keeps_bans = self._random.random() < 0.4
        actor = self._actor()
        fields = {
            "tenant_id": tenant.name,
            "subject": subject._asdict(),
            "keep_bans" if keeps_bans else "lift_bans": True,
        }
        dry_run = await node.call("Erasure/Erase", erasure_pb2.EraseSubjectRequest(**fields, dry_run=True))
        bans = {ban.fact.replace(REDACTED, subject.id) for ban in dry_run.bans if keeps_bans}
        kept = {key for key in tenant.rows if key_text(key) in bans}
        self._log("   ", actor, subject, "interrupted" * is_interrupted, "keeps", sorted(bans))

        async def between_commits(_deleted):
            await self._notice_transitions(tenant)
            if is_interrupted:
                raise Interrupted
            node.wait(2)

        erasure = Erased(subject, began, ended=None, has_removed_rows=False)
        with patch("ringward.corrections.erasure._settle", between_commits), suppress(Interrupted):
            response = await node.call("Erasure/Erase", erasure_pb2.EraseSubjectRequest(**fields), actor)
            erasure = Erased(subject, began, node.now, has_removed_rows=response.rows > 0)
            self._tokens[began] = response.snap_token
        tenant.erase(erasure, actor, kept)
        self._seen["an erasure keeps a ban"] += bool(kept)
        await self._provoke_return(tenant, erasure)

    async def _provoke_return(self, tenant, erasure):
        """Undo a call that has deleted a row of an erased subject, and one that has replaced a mention of it."""
        latest = {each.key: each for each in tenant.effects}.values()
        deletions = [each for each in latest if erasure.names(each.key) and each.after is None]
        replacements = [each for each in latest if erasure.is_mentioned_in(each.before)]
        for effect in [*deletions[:1], *replacements[:1]]:
            self._node.wait()
            await self.undo(tenant, Selection("", effect.actor.caller, effect.time, effect.time))

    async def collect_garbage(self, _tenant):
        window_s = self._random.choice([0, 1, 5])
        await self._node.storage.collect_garbage(window_s)
        self._collected_until = max(self._collected_until, self._node.now - window_s)

    async def delete_tenant(self, tenant):
        await self._node.call("Tenancy/Delete", pb.TenantDeleteRequest(id=tenant.name), self._actor())
        tenant.delete(self._node.now)
        if self._random.random() < 0.5:
            self._node.wait()
            await self._node.call("Tenancy/Create", pb.TenantCreateRequest(id=tenant.name, name="new"), self._actor())

    async def check_present(self, tenant):
        """Fill the caches with today's answers, and show that past answers have not got into them."""
        for doc in DOCS:
            for user in USERS:
                request = check_request(f"doc:{doc}#view@user:{user}", tenant=tenant.name)
                response = await self._node.call("Permission/Check", request)
                is_allowed = allows(tenant.at(self._node.now), doc, "view", user, context())
                assert (response.can == base.CHECK_RESULT_ALLOWED) == is_allowed

    async def ask(self, tenant):
        for _ in range(4):
            time, token = self._moment(tenant)
            self._log("    as of", time, token)
            await PastQuestion(self._node, tenant, self._random, self._seen).verify(time, token, self._collected_until)

    def _moment(self, tenant):
        """Return a time at or next to a call, a start or an end, mostly one that is not gone; and maybe its token."""
        now = self._node.now
        edges = [*(each.time for each in tenant.states), *self._tokens, *range(self._start, floor(now) + 1), now]
        if self._random.random() < 0.8:
            end = max(ends_of_past(tenant, self._collected_until).values())
            edges = [time for time in edges if time >= end] or edges
        edge = self._random.choice(edges)
        # A schema gives no token, so the newest one at a tenant's first schema stands for that moment instead.
        before_schema = max((time for time in self._tokens if time < tenant.first_schema_time), default=None)
        if edge in self._tokens and edge != before_schema and self._random.random() < 0.4:
            return edge, self._tokens[edge]
        return min(now, edge + self._random.choice([0, 0, -1e-6, TICK_S / 2])), ""

    async def undo(self, tenant, selection=None):
        node = self._node
        selection = selection or self._selection(tenant)
        self._log("   ", selection)
        if not any(map(selection.has, tenant.effects)):
            with pytest.raises(NotFound):
                await node.call("Undo/Plan", selection.request(tenant.name))
            self._seen["nothing to undo"] += 1
            return
        history = await node.history(tenant.name)
        plan = await node.call("Undo/Plan", selection.request(tenant.name))
        planned = verify_undo(plan, self._rows_to_undo(tenant, selection), node.now)
        assert await node.history(tenant.name) == history, "the plan has changed something"
        request = selection.request(tenant.name, plan[-1].summary.plan_id)
        if self._random.random() < 0.75:
            assert await self._apply_undo(tenant, selection, request) in (planned, REFUSED)
        else:
            await self._apply_undo_later(tenant, selection, request)
        await self._verify_stored_rows()

    def _rows_to_undo(self, tenant, selection):
        return rows_to_undo(tenant, selection, self._node.now)

    def _selection(self, tenant):
        """Select the calls around a change, mostly a recent one, and sometimes one of the other tenant."""
        effects = (self._random.choice(self._tenants) if self._random.random() < 0.1 else tenant).effects
        if not effects:
            return Selection("unknown")
        effect = self._random.choice(effects[-self._random.choice([1, 10, 30, 1000]) :])
        since = effect.time - self._random.choice([0, 0, 1, 5])
        until = min(effect.time + self._random.choice([0, 1, 5]), self._node.now)
        caller, request_id = effect.actor
        by_id = Selection(request_id)
        return self._random.choice(
            [by_id, by_id, Selection("", caller, since, until), Selection(request_id, caller, since, until)]
        )

    async def _apply_undo_later(self, tenant, selection, request):
        """Let time pass, and another call come, between the plan and its application."""
        schema = tenant.schema
        selected = list(filter(selection.has, tenant.effects))
        self._node.wait(self._random.choice([TICK_S, 2]))
        await self._random.choice([self.write, self.apply, self.delete, self.write_schema])(tenant)
        self._node.wait()
        if tenant.schema == schema and list(filter(selection.has, tenant.effects)) == selected:
            await self._apply_undo(tenant, selection, request)
            return
        with pytest.raises(FailedPrecondition):
            await self._node.call("Undo/Apply", request, self._actor())
        self._seen["an outdated plan"] += 1

    async def _apply_undo(self, tenant, selection, request):
        now = self._node.now
        actor = self._actor()
        expected = self._rows_to_undo(tenant, selection)
        responses = await self._node.call("Undo/Apply", request, actor)
        outcomes = verify_undo(responses, expected, now)
        summary = responses[-1].summary
        self._log("   ", actor, outcomes)
        await self._notice_transitions(tenant)
        undone = [expected[key] for key, outcome in outcomes.items() if outcome in ("RESTORE", "REMOVE")]
        earlier = {row.key: row.earlier for row in undone}
        tenant.change(now, actor._replace(request_id=summary.request_id), earlier, is_undo=True)
        if undone:
            self._tokens[now] = summary.snap_token
        for key, outcome in outcomes.items():
            self._count_row(expected[key], outcome)
        self._undo_times.add(now)
        return outcomes

    def _count_row(self, row, outcome):
        is_restored = outcome == "RESTORE"
        is_timed = isinstance(row.earlier, Grant) and row.earlier.period != ALWAYS
        written = row.selected[-1].after
        cases = {
            outcome: True,
            "earlier times replace others": is_restored and is_timed and row.current is not None,
            "a pending relationship is restored": is_restored and is_timed and row.earlier.is_pending,
            "an earlier value is restored": is_restored and not isinstance(row.earlier, Grant),
            "restored after garbage collection": is_restored and row.first.time < self._collected_until,
            "restored after a start or end": is_restored and not row.conflicts and written != row.current,
            "an undo is undone": is_restored and row.first.time in self._undo_times,
            "several changes of a row are undone": is_restored and len(row.selected) > 1,
            "an erased subject stays away": outcome == "ERASED" and isinstance(row.earlier, Grant),
            "a redacted value stays away": outcome == "ERASED" and row.key[2] == "note",
        }
        self._seen.update(case for case, holds in cases.items() if holds)


def _deleted_by(filters, tenant):
    return {key: None for key in tenant.rows if any(matches(where, key) for where in filters)}


def _data_filter(where):
    if isinstance(where, RelationTuple):
        return changes_pb2.DataFilter(tuple=tuple_to_proto(where))
    name = "tuple_filter" if isinstance(where, TupleFilter) else "attribute_filter"
    return changes_pb2.DataFilter(**{name: filter_message(where)})


def _writes(grants):
    for key, grant in grants.items():
        starts_at, ends_at = period_to_proto(grant.period)
        yield changes_pb2.RelationshipWrite(tuple=tuple_to_proto(key), starts_at=starts_at, ends_at=ends_at)
