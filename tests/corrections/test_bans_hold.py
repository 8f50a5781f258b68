"""With default settings, no step lifts a ban unless it deletes the ban or a link to it, edits the permission, or asks.

Random schema writes, renames, imports, erasures and undos run against a node. A pair of a document and a user counts
as banned if the node denies it even with a contextual grant. So the test sees a ban vanish before any grant needs it.
"""

import asyncio
from dataclasses import dataclass, replace
from itertools import count, product

import grpc
import pytest
from click.testing import CliRunner

from ringward.cli.main import main
from ringward.corrections import erasure
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import changes_pb2
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from tests.corrections.undo_calls import as_call, undo
from tests.support.client import TENANT, context
from tests.support.seeds import seeded

DOCS, USERS = ("1", "2"), ("ann", "ben")
PAIRS = frozenset(product(DOCS, USERS))
NAMES = {
    "grant": ("viewer", "reader"),
    "ban": ("blocked", "banned", "barred"),
    "link": ("parent", "home"),
    "seal": ("sealed", "closed"),
    "member": ("member", "people"),
}
TARGETS = ("user", "user:*", "team")
OPERANDS = ("ban", "link", "seal")
ROUNDS = 5
REFUSALS = (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.NOT_FOUND, grpc.StatusCode.INVALID_ARGUMENT)


@dataclass(frozen=True)
class Version:
    """A schema by the roles of its members. old: the names in its clauses. spare: a relation that nothing uses."""

    names: dict
    targets: dict
    old: dict
    operands: tuple = OPERANDS
    spare: str = ""

    def text(self):
        name = self.names

        def line(role, kind, rest):
            return f"  {kind} {name[role]} {rest}" + (f" renamed from {self.old[role]}" if role in self.old else "")

        def subjects(role):
            return " ".join(f"@{each}".replace("team", f"team#{name['member']}") for each in self.targets[role])

        operands = {"ban": name["ban"], "link": f"{name['link']}.{name['ban']}", "seal": name["seal"]}
        lines = [
            "entity user {}",
            "entity team {",
            line("member", "relation", "@user"),
            "}",
            "entity doc {",
            "  relation owner @user",
            line("grant", "relation", subjects("grant")),
            line("ban", "relation", subjects("ban")),
            f"  relation {self.spare} {subjects('ban')}" if self.spare else "",
            line("link", "relation", "@doc"),
            line("seal", "attribute", "boolean"),
            f"  permission view = (owner or {name['grant']})" + "".join(f" not {operands[o]}" for o in self.operands),
            "}",
        ]
        return "\n".join(lines)

    def edits_the_permission_of(self, earlier):
        stops_using = self.spare == earlier.names["ban"] and "ban" not in earlier.old
        return stops_using or not set(earlier.operands) <= set(self.operands)


FIRST = Version({role: names[0] for role, names in NAMES.items()}, {"grant": TARGETS, "ban": TARGETS}, {})


class History:
    """Each step returns whether it may lift bans, or raises the node's refusal."""

    def __init__(self, node, random):
        self.client, self.address, self.random = node.client, node.node.grpc_address, random
        self.versions = [FIRST]
        self.log = []
        self.done = set()
        self.banned = frozenset()
        self.forbidden = frozenset()  # pairs that the running step must not newly allow
        self.deletes = {}  # by request id: the pairs that were banned before the call
        self.numbers = count()

    async def allowed(self, *, as_owner=False):
        def asked(doc, user):
            grant = context(f"doc:{doc}#owner@user:{user}") if as_owner else None
            return self.client.can(f"doc:{doc}#view@user:{user}", context=grant)

        return frozenset([pair for pair in PAIRS if await asked(*pair)])

    async def run(self):
        await self.client.write_schema(FIRST.text())
        allowed = frozenset()
        for step in self.steps():
            self.forbidden, may_lift = frozenset(), False
            self.log.append(step.__name__)
            try:
                may_lift = await step()
                self.done.add(step.__name__)
            except grpc.aio.AioRpcError as error:
                if error.code() not in REFUSALS:
                    raise AssertionError(self.story()) from error
                self.log.append(f"refused: {error.details()}")
            before, allowed = allowed, await self.allowed()
            banned = PAIRS - await self.allowed(as_owner=True)
            assert may_lift or self.banned <= banned, self.story()
            assert not (allowed - before) & self.forbidden, self.story()
            self.banned = banned
            if may_lift and step != self.delete:
                self.deletes = dict.fromkeys(self.deletes, frozenset())

    def steps(self):
        """Yield rounds in which random steps meet stored bans, and then deleted ones that an undo has to restore."""
        others = [self.change_schema] * 3 + [self.erase] * 2 + [self.load]
        for _ in range(ROUNDS):
            yield from (self.write, self.write)
            for last in (self.delete, self.undo):
                yield from self.random.choices(others, k=self.random.randint(1, 3))
                yield last

    def story(self):
        return "\n".join(self.log)

    def row(self, role, doc):
        name, targets = self.versions[-1].names, self.versions[-1].targets
        user = self.random.choice(USERS)
        subjects = {"user": f"user:{user}", "user:*": "user:*", "team": f"team:x#{name['member']}"}
        # Most rows fit the schema. A wildcard grant outlasts an erasure, and a user's own ban does not.
        subject = subjects[self.random.choice([*targets.get(role, ()), "user:*" if role == "grant" else "user"])]
        return {
            "grant": f"doc:{doc}#{name['grant']}@{subject}",
            "ban": f"doc:{doc}#{name['ban']}@{subject}",
            "link": f"doc:1#{name['link']}@doc:2",
            "seal": f"doc:{doc}${name['seal']}|boolean:true",
            "member": f"team:x#{name['member']}@user:{user}",
        }[role]

    async def write(self):
        doc = self.random.choice(DOCS)
        rows = [self.row(role, doc) for role in ("grant", "ban", self.random.choice([*NAMES, "member"]))]
        self.log += rows
        await self.client.write(
            *(row for row in rows if "$" not in row), attributes=[row for row in rows if "$" in row]
        )

    async def change_schema(self):
        now, random = self.versions[-1], self.random
        role, holder = random.choice([*NAMES, "ban", "ban"]), random.choice(["grant", "ban", "ban"])
        renamed = {**now.names, role: random.choice([name for name in NAMES[role] if name != now.names[role]])}
        finished = replace(now, old={})
        draft = random.choice(
            [
                replace(now, targets={**now.targets, holder: random.sample(TARGETS, random.randint(1, 3))}),
                replace(finished, names=renamed, spare=""),
                replace(now, names=renamed, old={**now.old, role: now.names[role]}, spare=""),
                replace(now, names=renamed, old={**now.old, role: now.names[role]}, spare=""),
                finished,
                replace(finished, spare=now.old.get("ban", "")),
                replace(now, operands=tuple(random.sample(OPERANDS, random.randint(2, 3)))),
                random.choice(self.versions),
            ]
        )
        asks = random.random() < 0.05
        self.log.append(f"{draft}, asks: {asks}")
        client = self.client.allowing("lifted-bans", "revived-grants") if asks else self.client
        _, headers = await client.with_headers(
            "Schema.Write", pb.SchemaWriteRequest(tenant_id=TENANT, schema=draft.text())
        )
        self.versions.append(draft)
        return asks or "lifts bans" in headers.get("ringward-warning", "") or draft.edits_the_permission_of(now)

    async def delete(self):
        request_id = f"call{next(self.numbers)}"
        entity = {"type": "doc", "ids": self.random.sample(DOCS, self.random.randint(1, 2))}
        self.log.append(f"{request_id}: {entity}")
        filters = [{kind: {"entity": entity}} for kind in ("tuple_filter", "attribute_filter")]
        request = changes_pb2.DeleteRequest(tenant_id=TENANT, filters=filters)
        await as_call(self.client, request_id).call("Changes.Delete", request)
        self.deletes = {**dict.fromkeys(self.deletes, frozenset()), request_id: self.banned}
        return True

    async def undo(self):
        request_id = self.random.choice([*self.deletes, *[*self.deletes][-1:] * 8])
        self.log.append(request_id)
        self.forbidden = self.deletes[request_id]
        await undo(self.client, request_id=request_id)

    async def erase(self):
        choice = self.random.choice([{}, {}, {"keep_bans": True}, {"keep_bans": True}, {"lift_bans": True}])
        subject = {"type": "user", "id": self.random.choice(USERS)}
        self.log.append(f"{subject} {choice}")
        await self.client.call("Erasure.Erase", EraseSubjectRequest(tenant_id=TENANT, subject=subject, **choice))
        return "lift_bans" in choice

    async def load(self):
        """Import grants and a ban, which may have a name or a subject that the schema lacks."""
        now = self.versions[-1]
        name = self.random.choice([now.names["ban"], *(each for each in NAMES["ban"] if each != now.spare)])
        doc, user = self.random.choice(sorted(PAIRS))
        rows = [self.row("grant", doc), f"doc:{doc}#owner@user:{user}", f"doc:{doc}#{name}@user:{user}"]
        self.log += rows
        if "ban" in now.operands:
            self.forbidden = frozenset({(doc, user)})
        words = ["import", "-", "--address", self.address, "--tenant", TENANT, "--token", "auditor"]
        result = await asyncio.to_thread(CliRunner().invoke, main, words, input="\n".join(rows))
        self.log.append(result.output)
        assert isinstance(result.exception, SystemExit | None), self.story()


@pytest.mark.parametrize(
    "seed", [*range(4), *(pytest.param(each, marks=pytest.mark.extended) for each in range(4, 40))]
)
async def test_no_step_lifts_a_ban_unasked(any_node, monkeypatch, tmp_path, seed):
    monkeypatch.chdir(tmp_path)  # for the file of rejected rows
    monkeypatch.setattr(erasure, "SETTLE_S", 0)
    history = History(any_node, seeded(seed))
    await history.run()
    assert {"write", "change_schema"} <= history.done, history.story()
