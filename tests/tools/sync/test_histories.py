"""Random changes, also while workers are killed, leave Ringward equal to the tables. No comparison helps."""

from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime

import psycopg
import pytest

from tests.support.extended import if_extended
from tests.support.postgres import postgres_version
from tests.support.seeds import seeded
from tests.tools.sync.application import FILE, NO_COMPARISONS, SCHEMA, Application, share, until

pytestmark = pytest.mark.slow

USERS = ["ann", "bob", "cy", "dee"]
SHORT_LEASES = f"{NO_COMPARISONS}; leases.SHORT_LEASE_S = 1; leases.LEASE_S = 2; leases._CLOCK_SKEW_S = 0.05"


def statement(random):
    user, other = random.sample(USERS, 2)
    document, org = random.randint(1, 5), random.choice("ab")
    role = random.choice(["VIEWER", "VIEWER", "BANNED", "INVITED", "MUTED"])
    starts, ends = (
        random.choice(["NULL", "NULL", f"'{random.choice([2001, 2100, 2101, 2102])}-01-01Z'"]) for _ in "12"
    )
    common = [
        f"""INSERT INTO "User" VALUES ('{user}')""",
        f"""INSERT INTO "Document" VALUES ({document}, (SELECT max(id) FROM "User"), NULL, '{org}')""",
        *[share(user, role, document=document, starts=starts, ends=ends)] * 3,
        f"""UPDATE "Document" SET "ownerId" = '{user}', "isPublic" = "isPublic" IS NOT TRUE WHERE id = {document}""",
        f"""UPDATE "Share" SET role = '{role}', "endsAt" = {ends} WHERE "userId" = '{user}'""",
    ]
    rare = [
        f"""UPDATE "Document" SET org = '{org}' WHERE id >= {document}""",
        f"""UPDATE "Document" SET id = {random.randint(1, 5)} WHERE id = {document}""",
        f"""UPDATE "Share" SET "docId" = {document}, "userId" = '{other}' WHERE "userId" = '{user}'""",
        f"""UPDATE "Share" SET "revokedAt" = {starts} WHERE "docId" = {document}""",
        f"""UPDATE "User" SET id = '{other}' WHERE id = '{user}'""",
        f"""DELETE FROM "Share" WHERE "userId" = '{user}' OR role = 'MUTED'""",
        f"""DELETE FROM "Document" WHERE id = {document}""",
        f"""DELETE FROM "User" WHERE id = '{user}'""",
        random.choice(['TRUNCATE "Share"', 'TRUNCATE "Document" CASCADE', "SELECT 1 / 0"]),
    ]
    return random.choice(common * 3 + rare)


def change(app, random):
    with suppress(psycopg.errors.IntegrityError, psycopg.errors.DivisionByZero, psycopg.errors.DeadlockDetected):
        app.commit(*(statement(random) for _ in range(random.choice([1, 1, 3]))))


def expected(app, org):
    """The rows of the tables, by a method of its own: a relationship's first run of years."""
    documents = app.sql("""SELECT id, "ownerId", "isPublic" FROM "Document" WHERE org LIKE %s""", org)
    periods = {f"document:{key}#owner@user:{owner}": (None, None) for key, owner, _ in documents if owner}
    years = {}
    for key, user, role, starts, ends, revoked in app.sql('SELECT * FROM "Share"'):
        if not revoked and role in ("VIEWER", "BANNED") and key in [each[0] for each in documents]:
            first, last = max(starts.year if starts else 0, 2099), ends.year if ends else 2104
            years.setdefault(f"document:{key}#{role.lower()}@user:{user}", set()).update(range(first, last))
    for text, held in years.items():
        if held:
            bounds = min(held), min({*range(min(held), 2105)} - held)
            periods[text] = tuple(
                None if at in (2099, 2104) else datetime(at, 1, 1, tzinfo=UTC).timestamp() for at in bounds
            )
    return periods, {f"document:{key}$public={public}" for key, _, public in documents if public is not None}


def set_up(app, has_tenants):
    """Install, and return the pattern of the column ``org`` for each tenant."""
    app.sql("SET TimeZone = 'UTC'")
    if not has_tenants:
        app.set_up()
        return {app.tenant: "%"}
    app.set_up(FILE.replace("  - table: Share", f'    tenant: "{app.tenant}-{{org}}"\n  - table: Share'))
    for org in "ab":
        app.client.using(tenant=f"{app.tenant}-{org}").write_schema(SCHEMA)
    return {f"{app.tenant}-{org}": org for org in "ab"}


def assert_equal(app, tenants):
    for tenant, org in tenants.items():
        periods, attributes = expected(app, org)
        assert (app.periods(tenant), app.stored(tenant) - {*periods}) == (periods, attributes)


def assert_no_wrong_allow(app, tenants):
    for tenant, org in tenants.items():
        periods, attributes = expected(app, org)
        now = {text for text, (start, _) in periods.items() if start is None}
        checks = [(f"user:{user}", "view", f"document:{key}") for user in USERS for key in range(1, 6)]
        for (user, _, document), allowed in zip(
            checks, app.client.using(tenant=tenant).check_many(checks), strict=True
        ):
            owner, viewer, banned = (f"{document}#{name}@{user}" in now for name in ("owner", "viewer", "banned"))
            assert not allowed or ((owner or viewer or f"{document}$public=True" in attributes) and not banned)


def change_and_deliver(app, random, has_tenants, rounds):
    tenants = set_up(app, has_tenants)
    with app.target() as target:
        for _ in range(rounds):
            for _ in range(random.randint(1, 6)):
                change(app, random)
            while names := target.due_marks(wait_s=0):
                target.deliver(names)
            has_unknown_role = app.sql("""SELECT 1 FROM "Share" WHERE role = 'MUTED'""")
            (assert_no_wrong_allow if has_unknown_role else assert_equal)(app, tenants)


@pytest.mark.parametrize("seed", [0, 1, *if_extended(*range(2, 12))])
def test_each_delivery_leaves_ringward_equal_to_the_tables(empty, seed):
    change_and_deliver(empty, seeded(seed), seed % 2, rounds=30 if seed < 2 else 150)


@pytest.mark.extended
@pytest.mark.parametrize("major", [13, 18])
def test_the_same_holds_on_the_oldest_and_the_newest_postgresql(address, tmp_path, major):
    with postgres_version(major) as server, closing(Application(server.uri(), address, tmp_path)) as app:
        change_and_deliver(app, seeded(major), has_tenants=True, rounds=60)
        receipt = app.commit('TRUNCATE "Share"', """INSERT INTO "Document" VALUES (9, NULL, true, 'a')""")
        assert app.wait(receipt) == "pending"
        app.command("run", "--once")
        assert app.wait(receipt) == "visible"


@pytest.mark.parametrize("seed", [1, *if_extended(*range(2, 8))])
def test_killing_workers_loses_no_change(empty, seed):
    app, random = empty, seeded(seed)
    tenants = set_up(app, seed % 2)
    with ExitStack() as stack:
        workers = [stack.enter_context(app.worker(code=SHORT_LEASES)) for _ in range(2)]
        for _ in range(2 if seed == 1 else 10):
            # Kill a worker at a moment at which a delivery is under way.
            for _ in range(random.randint(20, 60)):
                change(app, random)
            until(
                lambda: (
                    change(app, random) or app.sql("SELECT 1 FROM ringward_sync.ringward_leases WHERE entity ~ '^doc'")
                )
            )
            workers.pop(random.randrange(2)).kill()
            workers.append(stack.enter_context(app.worker(code=SHORT_LEASES)))
        app.commit("""UPDATE "Share" SET role = 'VIEWER' WHERE role = 'MUTED'""")
        until(
            lambda: not app.sql("SELECT 1 FROM ringward_sync.ringward_outbox WHERE due_at < 4e9 AND entity !~ '/all:'")
        )
        assert_equal(app, tenants)
