"""However a backlog is split into deliveries and requests, no check is allowed that the tables never allowed."""

import grpc
import psycopg
import pytest

from ringward.sdk import rows
from ringward.sdk.errors import CallFailed, TooLarge
from ringward.sdk.outbox import catch_up, findings, order, reconciliation, tables, withholding
from ringward.sdk.outbox.delivery import Delivery
from ringward.sdk.outbox.leases import leased
from ringward.sdk.rows import StoredRows
from ringward.tools.sync import rounds
from ringward.tools.sync.database import SyncDatabase
from tests.support.extended import if_extended
from tests.support.seeds import seeded

pytestmark = pytest.mark.slow

SCHEMA = """
entity user {}
entity team { relation member @user }
entity folder {
  relation parent @folder
  relation viewer @user @team#member
  relation barred @user BARRED
  permission denied = barred INHERITED
  permission view = (viewer or parent.view) not denied
}
entity document {
  relation parent @folder
  relation viewer @user @team#member
  relation barred @user BARRED
  permission view = (viewer or parent.view) not (barred INHERITED)
}
"""
PLAIN = SCHEMA.replace("BARRED", "").replace("INHERITED", "")
MIXED = SCHEMA.replace("BARRED", "@team#member").replace("INHERITED", "or parent.denied")
"""Memberships and links can both deny and allow."""

TABLES = """
CREATE TABLE teams (id int PRIMARY KEY);
CREATE TABLE members (team int REFERENCES teams, person text);
CREATE TABLE folders (id int PRIMARY KEY, parent int REFERENCES folders);
CREATE TABLE documents (id int PRIMARY KEY, parent int REFERENCES folders);
CREATE TABLE folder_shares (id int REFERENCES folders, role text, person text, team int REFERENCES teams);
CREATE TABLE document_shares (id int REFERENCES documents, role text, person text, team int REFERENCES teams);
"""
ROWS = """
INSERT INTO teams VALUES (1), (2); INSERT INTO folders VALUES (1, NULL), (2, 1), (3, NULL);
INSERT INTO documents VALUES (1, 2), (2, 2), (3, 3)
"""
FILE = """
entities: {team: teams.id, folder: folders.id, document: documents.id}
tables:
  - {table: members, rows: "team:{team}#member@user:{person}"}
""" + "".join(
    f"""
  - {{table: {kind}s, rows: "{kind}:{{id}}#parent@folder:{{parent}}"}}
  - table: {kind}_shares
    roles: {{viewer: viewer, barred: barred}}
    rows: "{kind}:{{id}}#{{role}}@user:{{person}}"
  - {{table: {kind}_shares, where: {{role: viewer}}, rows: "{kind}:{{id}}#viewer@team:{{team}}#member"}}
"""
    for kind in ("folder", "document")
)
TEAM_BANS = """
  - {table: folder_shares, where: {role: barred}, rows: "folder:{id}#barred@team:{team}#member"}
  - {table: document_shares, where: {role: barred}, rows: "document:{id}#barred@team:{team}#member"}
"""
USERS = ["ann", "eve"]
CHECKS = [(user, kind, key) for user in USERS for kind in ("folder", "document") for key in (1, 2, 3)]


def allowed_by_tables(app, *, is_mixed):
    members = {*app.sql("SELECT * FROM members")}
    parents = {kind: dict(app.sql(f"SELECT * FROM {kind}s")) for kind in ("folder", "document")}
    shares = {kind: app.sql(f"SELECT * FROM {kind}_shares") for kind in parents}

    def has(role, user, kind, key):
        counts_teams = is_mixed or role == "viewer"
        own = (each[2:] for each in shares[kind] if each[:2] == (key, role))
        return any(person == user or (counts_teams and (team, user) in members) for person, team in own)

    def is_denied(user, kind, key):
        parent = parents[kind][key]
        return has("barred", user, kind, key) or (is_mixed and parent and is_denied(user, "folder", parent))

    def views(user, kind, key):
        parent = parents[kind][key]
        is_granted = has("viewer", user, kind, key) or (parent and views(user, "folder", parent))
        return is_granted and not is_denied(user, kind, key)

    return {each for each in CHECKS if views(*each)}


def allowed_by_ringward(app):
    answers = app.client.check_many([(f"user:{user}", "view", f"{kind}:{key}") for user, kind, key in CHECKS])
    return {each for each, is_allowed in zip(CHECKS, answers, strict=True) if is_allowed}


def share_change(random):
    table, role = f"{random.choice(['folder', 'document'])}_shares", random.choice(["viewer", "viewer", "barred"])
    subject = random.choice([f"'{random.choice(USERS)}', NULL", f"NULL, {random.choice((1, 2))}"])
    key = random.randint(1, 3)
    return random.choice(
        [f"INSERT INTO {table} VALUES ({key}, '{role}', {subject})", f"DELETE FROM {table} WHERE id = {key}"]
    )


def link_change(random):
    user, team, key = random.choice(USERS), random.randint(1, 2), random.randint(1, 3)
    return random.choice(
        [
            f"INSERT INTO members VALUES ({team}, '{user}')",
            f"DELETE FROM members WHERE (team, person) = ({team}, '{user}')",
            f"UPDATE documents SET parent = {random.randint(1, 3)} WHERE id = {key}",
            f"UPDATE folders SET parent = NULLIF({random.randrange(key)}, 0) WHERE id = {key}",
        ]
    )


def after_each_request(monkeypatch, look):
    send = StoredRows._send

    def looking(*arguments):
        token = send(*arguments)
        look()
        return token

    monkeypatch.setattr(StoredRows, "_send", looking)


def set_request_size(monkeypatch, size):
    for module in (rows, order, withholding, catch_up):
        monkeypatch.setattr(module, "CHANGES_PER_CALL", size)


def deliver_some(target, random, size):
    """Deliver some due marks, or catch up. Return whether there was anything to do."""
    names = sorted(target.due_marks(wait_s=0))
    target.find_waiting()
    is_behind = target.next_catch_up_s() < 1
    if is_behind and (not names or random.choice([False, False, True])):
        target.catch_up()
    else:
        target.deliver(random.sample(names, min(size, len(names))))
    return names or is_behind


def wrong_allows(app, monkeypatch, random, backlogs, *, is_mixed, per_call=(1, 1000)):
    """Commit each backlog's transactions, and deliver them in random pieces. Return what was allowed wrongly."""
    possible, wrong = set(), []
    after_each_request(monkeypatch, lambda: wrong.extend(allowed_by_ringward(app) - possible))
    with app.target() as target:
        for backlog in backlogs:
            set_request_size(monkeypatch, random.choice(per_call))
            monkeypatch.setattr(order, "_LATE_S", random.choice([-1, 999]))
            possible = allowed_by_tables(app, is_mixed=is_mixed)
            for statements in backlog:
                app.commit(*statements)
                possible |= allowed_by_tables(app, is_mixed=is_mixed)
            size = random.choice([1, 1, 2, 100])
            while deliver_some(target, random, size):
                pass
            assert allowed_by_ringward(app) == allowed_by_tables(app, is_mixed=is_mixed)
    return wrong


def set_up(app, *, is_mixed):
    app.set_up(FILE + TEAM_BANS * is_mixed, tables=TABLES, schema=MIXED if is_mixed else PLAIN)
    assert app.change(ROWS) == "visible"


@pytest.mark.parametrize("seed", [0, *if_extended(*range(1, 6))])
def test_a_backlog_of_bans_and_grants_allows_only_what_a_commit_allowed(empty, monkeypatch, seed):
    random = seeded(seed)
    set_up(empty, is_mixed=False)
    backlogs = (
        [[random.choice([share_change, link_change])(random) for _ in range(4)] for _ in range(random.randint(1, 3))]
        for _ in range(60 if seed else 15)
    )
    assert wrong_allows(empty, monkeypatch, random, backlogs, is_mixed=False) == []


@pytest.mark.parametrize("seed", [0, *if_extended(*range(1, 6))])
def test_so_does_a_transaction_that_also_changes_a_mixed_row(empty, monkeypatch, seed):
    random = seeded(seed)
    set_up(empty, is_mixed=True)
    backlogs = ([[link_change(random), *(share_change(random) for _ in range(6))]] for _ in range(60 if seed else 15))
    assert wrong_allows(empty, monkeypatch, random, backlogs, is_mixed=True) == []


@pytest.mark.parametrize("seed", [0, *if_extended(*range(1, 6))])
def test_so_does_a_backlog_of_mixed_rows(empty, monkeypatch, seed):
    random = seeded(seed)
    set_up(empty, is_mixed=True)
    changes = [share_change, link_change, link_change]
    backlogs = (
        [[random.choice(changes)(random) for _ in range(3)] for _ in range(random.randint(1, 4))]
        for _ in range(100 if seed else 15)
    )
    assert wrong_allows(empty, monkeypatch, random, backlogs, is_mixed=True) == []


@pytest.mark.parametrize("is_mixed", [False, True])
@pytest.mark.parametrize("seed", [0, *if_extended(*range(1, 6))])
def test_so_do_deliveries_that_overlap_each_other_and_commits(empty, monkeypatch, seed, is_mixed):
    """Each delivery may pause after its snapshot and before a request. Others then commit and deliver."""
    random = seeded(seed)
    set_up(app := empty, is_mixed=is_mixed)
    states, wrong, depth = [], [], 0
    for name in ("_WAIT_FOR_LEASE_S", "_WAIT_FOR_GATE_S"):
        monkeypatch.setattr(catch_up, name, 0)

    def commit():
        app.commit(*(random.choice([share_change, link_change])(random) for _ in range(random.randint(1, 3))))
        states.append(allowed_by_tables(app, is_mixed=is_mixed))

    def pausing(method):
        def paused(*arguments, **more):
            nonlocal depth
            if depth < 2 and len(states) < 6 and random.random() < 0.4:
                depth += 1
                commit()
                for _ in range(random.randint(1, 3)):
                    deliver_some(targets[depth], random, 1)
                depth -= 1
            return method(*arguments, **more)

        return paused

    after_each_request(monkeypatch, lambda: wrong.extend(allowed_by_ringward(app).difference(*states)))
    monkeypatch.setattr(StoredRows, "_send", pausing(StoredRows._send))
    monkeypatch.setattr(Delivery, "compare", pausing(Delivery.compare))
    with app.target() as first, app.target() as second, app.target() as third:
        targets = [first, second, third]
        for _ in range(60 if seed else 8):
            set_request_size(monkeypatch, random.choice([1, 1000]))
            monkeypatch.setattr(order, "_LATE_S", random.choice([-1, 999]))
            states[:] = [allowed_by_tables(app, is_mixed=is_mixed)]
            commit()
            commit()
            while deliver_some(first, random, random.choice([1, 100])):
                pass
            assert (wrong, allowed_by_ringward(app)) == ([], states[-1])
    assert "0 missing, 0 extra" in app.command("reconcile")


EVE_IN_TEAM = "INSERT INTO members VALUES (1, 'eve')"
TEAM_VIEWS_FOLDER = "INSERT INTO folder_shares VALUES (2, 'viewer', NULL, 1)"
EVE_VIEWS_FOLDER = "INSERT INTO folder_shares VALUES (2, 'viewer', 'eve', NULL)"
TEAM_IS_BARRED = "INSERT INTO document_shares VALUES (1, 'barred', NULL, 1), (2, 'barred', NULL, 1)"
MIXED_BACKLOGS = {
    "a document leaves a folder, whose team someone then joins": (
        [TEAM_VIEWS_FOLDER],
        [["UPDATE documents SET parent = 3 WHERE id = 1"], [EVE_IN_TEAM]],
    ),
    "a document moves into a folder that itself moves": (
        ["INSERT INTO folder_shares VALUES (1, 'viewer', 'eve', NULL)"],
        [["UPDATE folders SET parent = NULL WHERE id = 2", "UPDATE documents SET parent = 2 WHERE id = 3"]],
    ),
    "someone joins a team that has just lost a folder": (
        [TEAM_VIEWS_FOLDER],
        [["DELETE FROM folder_shares"], [EVE_IN_TEAM]],
    ),
    "someone joins a team that is barred elsewhere, and has just lost a folder": (
        [TEAM_VIEWS_FOLDER, "INSERT INTO document_shares VALUES (3, 'barred', NULL, 1)"],
        [["DELETE FROM folder_shares"], [EVE_IN_TEAM]],
    ),
    "someone leaves a barred team that is granted elsewhere, just after losing the folder": (
        [EVE_IN_TEAM, TEAM_IS_BARRED, EVE_VIEWS_FOLDER, "INSERT INTO document_shares VALUES (3, 'viewer', NULL, 1)"],
        [["DELETE FROM folder_shares"], ["DELETE FROM members"]],
    ),
    "someone leaves a barred team, just after losing the folder": (
        [EVE_IN_TEAM, TEAM_IS_BARRED, EVE_VIEWS_FOLDER],
        [["DELETE FROM folder_shares"], ["DELETE FROM members"]],
    ),
    "a barred team gets its first grant, and someone who is barred then joins it": (
        ["INSERT INTO document_shares VALUES (3, 'barred', NULL, 1)"],
        [[TEAM_VIEWS_FOLDER], ["INSERT INTO folder_shares VALUES (1, 'barred', 'eve', NULL)"], [EVE_IN_TEAM]],
    ),
    "a ban is lifted before it is delivered": (
        ["INSERT INTO folder_shares VALUES (3, 'barred', 'ann', NULL)"],
        [
            ["INSERT INTO folder_shares VALUES (1, 'barred', 'eve', NULL)"],
            [EVE_VIEWS_FOLDER],
            ["UPDATE documents SET parent = 3 WHERE id = 1"],
            ["DELETE FROM folder_shares WHERE id = 1"],
        ],
    ),
}


@pytest.mark.parametrize("per_call", [1, 1000])
@pytest.mark.parametrize("is_last", [False, True])
@pytest.mark.parametrize("case", MIXED_BACKLOGS)
def test_mixed_rows_on_one_path_allow_only_what_a_commit_allowed(empty, monkeypatch, case, is_last, per_call):
    before, backlog = MIXED_BACKLOGS[case]
    set_up(empty, is_mixed=True)
    empty.change(*before)
    assert wrong_allows(empty, monkeypatch, OneByOne(is_last), [backlog], is_mixed=True, per_call=[per_call]) == []


def test_a_value_that_a_rule_reads_follows_earlier_bans(empty):
    schema = PLAIN.replace(
        "permission view = (viewer or parent.view) not (",
        "attribute level integer  permission view = (viewer or parent.view) and open(level) not (",
    )
    (app := empty).set_up(
        FILE + '  - {table: documents, rows: "document:{id}$level|{level}"}',
        tables=f"{TABLES} ALTER TABLE documents ADD level int DEFAULT 0",
        schema=schema + "rule open(level integer) { level > 0 }",
    )
    app.change(ROWS, EVE_VIEWS_FOLDER, "INSERT INTO folder_shares VALUES (2, 'viewer', 'ann', NULL)")
    app.commit("INSERT INTO folder_shares VALUES (2, 'barred', 'eve', NULL)")
    app.commit("UPDATE documents SET level = 1")
    deliver_only(app, "document:1")
    assert not app.allows("eve")
    app.deliver()
    assert (app.allows("eve"), app.allows("ann")) == (False, True)


def test_also_beside_a_mixed_row_that_is_refused(empty, monkeypatch):
    set_up(empty, is_mixed=True)
    empty.change(TEAM_VIEWS_FOLDER)
    backlog = [["UPDATE documents SET parent = 3 WHERE id = 1", EVE_IN_TEAM, "INSERT INTO members VALUES (2, 'a b')"]]
    assert wrong_allows(empty, monkeypatch, OneByOne(False), [backlog], is_mixed=True, per_call=[1000]) == []


def test_also_if_the_other_rows_need_several_requests(empty, monkeypatch):
    set_up(empty, is_mixed=True)
    empty.change(TEAM_VIEWS_FOLDER)
    shares = "INSERT INTO document_shares SELECT 1, 'viewer', 'u' || n FROM generate_series(1, 5) AS n"
    backlog = [["UPDATE documents SET parent = 3 WHERE id = 1", EVE_IN_TEAM, shares]]
    assert wrong_allows(empty, monkeypatch, OneByOne(False), [backlog], is_mixed=True, per_call=[3]) == []


@pytest.mark.parametrize("case", MIXED_BACKLOGS)
def test_also_if_a_repair_comes_before_the_worker(empty, monkeypatch, case):
    before, backlog = MIXED_BACKLOGS[case]
    set_up(app := empty, is_mixed=True)
    app.change(*before)
    possible, wrong = allowed_by_tables(app, is_mixed=True), []
    for statements in backlog:
        app.commit(*statements)
        possible |= allowed_by_tables(app, is_mixed=True)
    after_each_request(monkeypatch, lambda: wrong.extend(allowed_by_ringward(app) - possible))
    app.command("reconcile", "--repair")
    assert (wrong, allowed_by_ringward(app)) == ([], allowed_by_tables(app, is_mixed=True))


@pytest.mark.parametrize("seed", [0, *if_extended(*range(1, 4))])
def test_a_repair_of_unrecorded_changes_allows_only_what_was_allowed_before_or_after(empty, monkeypatch, seed):
    random = seeded(seed)
    set_up(app := empty, is_mixed=True)
    set_request_size(monkeypatch, 1)
    monkeypatch.setattr(tables, "BATCH_SIZE", 1)
    possible, wrong = set(), []
    after_each_request(monkeypatch, lambda: wrong.extend(allowed_by_ringward(app) - possible))
    for _ in range(25 if seed else 5):
        possible = allowed_by_tables(app, is_mixed=True)
        with app.unrecorded():
            app.commit(*(random.choice([share_change, link_change, link_change])(random) for _ in range(8)))
        possible |= allowed_by_tables(app, is_mixed=True)
        app.command("reconcile", "--repair", "--allow-mass-deletion")
        assert (wrong, allowed_by_ringward(app)) == ([], allowed_by_tables(app, is_mixed=True))


def test_a_change_that_is_recorded_during_a_repair_is_no_drift(empty, monkeypatch):
    set_up(app := empty, is_mixed=True)
    with app.unrecorded():
        app.commit(EVE_IN_TEAM)
    caught_up = reconciliation.caught_up

    def after_a_commit(delivery, results, **more):
        if isinstance(results, list):
            app.commit("INSERT INTO members VALUES (1, 'ann')")
        return caught_up(delivery, results, **more)

    monkeypatch.setattr(reconciliation, "caught_up", after_a_commit)
    assert "repaired 1 missing" in app.command("reconcile", "--repair")
    assert {"team:1#member@user:ann", "team:1#member@user:eve"} <= app.stored()


def test_the_first_load_gives_a_document_its_value_only_under_all_inherited_bans(empty, monkeypatch):
    schema = MIXED.replace(
        "permission view = (viewer or parent.view) not (",
        "attribute level integer  permission view = open(level) not (",
    )
    existing = (
        f"{ROWS}; ALTER TABLE documents ADD level int DEFAULT 1; INSERT INTO folder_shares VALUES (1, 'barred', 'eve')"
    )
    file = FILE + '  - {table: documents, rows: "document:{id}$level|{level}"}'
    (app := empty).set_up(file, tables=TABLES + existing, schema=schema + "rule open(level integer) { level > 0 }")
    monkeypatch.setattr(tables, "BATCH_SIZE", 1)
    answers = set()
    after_each_request(monkeypatch, lambda: answers.add(app.allows("eve")))
    app.command("run", "--once")
    assert (answers, app.allows("ann")) == ({False}, True)


def test_a_repair_that_cannot_follow_the_recorded_changes_only_takes_access_away(empty, monkeypatch):
    set_up(app := empty, is_mixed=True)
    app.change(EVE_VIEWS_FOLDER)
    monkeypatch.setattr(reconciliation, "_WAIT_FOR_LEASE_S", 0)
    app.commit("DELETE FROM folder_shares", "INSERT INTO document_shares VALUES (3, 'viewer', 'ann')", EVE_IN_TEAM)
    with app.target() as target, leased(target.delivery("").database, ["team:1"], timeout_s=60, heartbeat=None):
        app.command("reconcile", "--repair", code=1)
        assert (app.allows("eve"), app.allows("ann", 3)) == (False, False)
    app.command("reconcile", "--repair")
    assert (app.allows("eve"), app.allows("ann", 3)) == (False, True)


MANY_DOCUMENTS = "INSERT INTO documents SELECT generate_series(4, 40), 3"
CROWDS = {
    "documents move": [["UPDATE documents SET parent = 1 WHERE id > 3"]],
    "a team grows": [[f"INSERT INTO members VALUES (1, 'u{number}')"] for number in range(20)],
    "a team grows while documents move": [
        [f"INSERT INTO members VALUES (1, 'u{key}')", f"UPDATE documents SET parent = 1 WHERE id = {key}"]
        for key in range(4, 40)
    ],
    "one transaction changes documents and a team": [
        ["UPDATE documents SET parent = 1 WHERE id > 3", "INSERT INTO members VALUES (2, 'cy')"]
    ],
}


@pytest.fixture
def small_batches(monkeypatch):
    monkeypatch.setattr(catch_up, "BATCH_SIZE", 4)


@pytest.mark.usefixtures("small_batches")
@pytest.mark.parametrize("seed", [0, *if_extended(*range(1, 4))])
@pytest.mark.parametrize("crowd", CROWDS)
def test_transactions_stay_whole_in_more_mixed_changes_than_a_batch_takes(empty, monkeypatch, crowd, seed):
    set_up(app := empty, is_mixed=True)
    app.change(MANY_DOCUMENTS, TEAM_VIEWS_FOLDER, "INSERT INTO document_shares VALUES (4, 'barred', NULL, 1)")
    app.change(EVE_IN_TEAM, "UPDATE documents SET parent = 3 WHERE id = 1")
    small = [
        ["DELETE FROM members WHERE person = 'eve'"],
        ["UPDATE documents SET parent = 2 WHERE id = 3"],
        ["UPDATE documents SET parent = 3 WHERE id = 2", "INSERT INTO members VALUES (1, 'ann')"],
    ]
    assert wrong_allows(app, monkeypatch, seeded(seed), [CROWDS[crowd] + small], is_mixed=True, per_call=[5]) == []


def test_a_delivery_does_not_read_the_members_who_wait(empty, monkeypatch):
    set_up(app := empty, is_mixed=True)
    app.commit("DELETE FROM documents WHERE id = 3", "INSERT INTO members SELECT 1, generate_series(1, 20)")
    deliver_only(app, "team:1")
    read, read_wanted = [], findings.read_wanted
    monkeypatch.setattr(findings, "read_wanted", lambda *given: read.extend(given[2]) or read_wanted(*given))
    app.commit(EVE_IN_TEAM)
    deliver_only(app, "team:1")
    assert len(read) == 1


@pytest.mark.usefixtures("small_batches")
@pytest.mark.parametrize("seed", [0, *if_extended(*range(1, 6))])
def test_any_backlog_of_mixed_changes_arrives(empty, monkeypatch, seed):
    random = seeded(seed)
    set_up(app := empty, is_mixed=True)
    app.change(MANY_DOCUMENTS)

    def bulk_change(random):
        last = random.randint(16, 40)
        return random.choice(
            [
                f"UPDATE documents SET parent = {random.randint(1, 3)} WHERE id BETWEEN {last - 12} AND {last}",
                f"INSERT INTO members SELECT n % 2 + 1, 'u' || n FROM generate_series({last - 12}, {last}) AS n",
                f"DELETE FROM members WHERE person > 'u{last}'",
            ]
        )

    changes = [share_change, link_change, bulk_change]
    backlogs = (
        [[random.choice(changes)(random) for _ in range(2)] for _ in range(random.randint(1, 8))]
        for _ in range(20 if seed else 2)
    )
    assert wrong_allows(app, monkeypatch, random, backlogs, is_mixed=True, per_call=[5, 1000]) == []
    assert "0 missing, 0 extra" in app.command("reconcile")


MANY_FOLDERS = "INSERT INTO folders SELECT generate_series(4, 1200), 1"
LARGE_MOVE = "UPDATE folders SET parent = 3 WHERE id > 3"


def test_a_large_transaction_of_mixed_rows_arrives_at_once(empty, monkeypatch):
    set_up(app := empty, is_mixed=True)
    app.change(MANY_FOLDERS)
    moved = []
    after_each_request(monkeypatch, lambda: moved.append(sum(each.endswith("@folder:3") for each in app.stored())))
    assert (app.change(LARGE_MOVE), moved) == ("visible", [1198])


def test_a_revocation_does_not_wait_for_it(empty, monkeypatch):
    set_up(app := empty, is_mixed=True)
    app.change(MANY_FOLDERS, "INSERT INTO folder_shares VALUES (4, 'viewer', 'eve', NULL)")
    send, seen = StoredRows._send, []

    def revoking(self, part, *more):
        if len(part) > 1000:
            receipt = app.commit("DELETE FROM folder_shares")
            deliver_only(app, "folder:4")
            seen.append(app.wait(receipt))
        return send(self, part, *more)

    monkeypatch.setattr(StoredRows, "_send", revoking)
    assert (app.change(LARGE_MOVE), seen) == ("visible", ["visible"])
    assert "0 missing, 0 extra" in app.command("reconcile")


def test_the_members_of_teams_that_are_used_in_one_way_need_no_common_transaction(empty, monkeypatch):
    set_up(app := empty, is_mixed=True)
    app.change(TEAM_VIEWS_FOLDER, "INSERT INTO document_shares VALUES (3, 'barred', NULL, 2)")
    send, requests = StoredRows._send, []
    monkeypatch.setattr(StoredRows, "_send", lambda *given: requests.append(given[1]) or send(*given))
    app.change("INSERT INTO members SELECT teams.id, n FROM teams, generate_series(1, 1200) AS n")
    sent = [({each.entity for each in request}, len(request)) for request in requests]
    assert sent == [({"team:2"}, 1000), ({"team:2"}, 200), ({"team:1"}, 1000), ({"team:1"}, 200)]


def test_mixed_rows_beyond_the_limit_of_the_node_wait_and_are_reported(empty, monkeypatch):
    set_up(app := empty, is_mixed=True)
    app.change(MANY_FOLDERS, EVE_VIEWS_FOLDER)
    before, send = app.stored(), StoredRows._send

    def refusing(self, part, *more):
        if len(part) > 1000:
            raise TooLarge("raise the limit", grpc.StatusCode.RESOURCE_EXHAUSTED)
        return send(self, part, *more)

    with monkeypatch.context() as patch:
        patch.setattr(StoredRows, "_send", refusing)
        receipt = app.commit(LARGE_MOVE)
        assert "raise the limit" in app.command("run", "--once", code=2)
        assert (app.wait(receipt), app.stored()) == ("pending", before)
        assert (app.change("DELETE FROM folder_shares"), app.allows("eve")) == ("visible", False)
    app.deliver()
    assert app.wait(receipt) == "visible"


def test_leaving_a_team_overtakes_later_if_a_catch_up_was_under_way_and_has_failed(empty, monkeypatch):
    set_up(app := empty, is_mixed=True)
    app.change(MANY_FOLDERS, TEAM_VIEWS_FOLDER, EVE_IN_TEAM)
    send = StoredRows._send

    def refusing(self, part, *more):
        if len(part) > 1000:
            app.commit("DELETE FROM members")
            deliver_only(app, "team:1")
            raise TooLarge("raise the limit", grpc.StatusCode.RESOURCE_EXHAUSTED)
        return send(self, part, *more)

    monkeypatch.setattr(StoredRows, "_send", refusing)
    monkeypatch.setattr(rounds, "_RETRY_TYPE_S", 0)
    monkeypatch.setattr(rounds, "_REST_PER_ATTEMPT", 10**6)
    app.commit(LARGE_MOVE)
    with app.target() as target:
        while not target.stalled_tenants():
            target.deliver(target.due_marks(wait_s=0))
            target.catch_up()
        target.catch_up()
        assert not app.allows("eve")
        monkeypatch.setattr(StoredRows, "_send", send)
        app.deliver()
        target.catch_up()
        assert target.stalled_tenants() == []


def test_the_deletion_of_a_team_is_not_refused_while_its_ban_waits_to_be_lifted(empty):
    set_up(app := empty, is_mixed=True)
    app.change(EVE_IN_TEAM, "INSERT INTO folder_shares VALUES (1, 'barred', NULL, 1)")
    receipt = app.commit("DELETE FROM folder_shares", "DELETE FROM members", "DELETE FROM teams WHERE id = 1")
    deliver_only(app, "folder:1")
    app.commit("INSERT INTO folder_shares VALUES (1, 'barred', 'ann', NULL)")
    deliver_only(app, "folder:1", "team:1")
    assert app.status()["refused"] == []
    app.deliver()
    assert app.wait(receipt) == "visible"


def test_a_catch_up_waits_for_the_lease_of_an_entity_whose_grant_is_next(empty, monkeypatch):
    set_up(app := empty, is_mixed=False)
    receipt = app.commit(EVE_IN_TEAM, "DELETE FROM documents WHERE id = 3")
    deliver_only(app, "team:1")
    with app.target() as target, leased(target.database, ["team:1"], timeout_s=60) as lease:
        monkeypatch.setattr(SyncDatabase, "sleep", lambda *_: lease.finish((), ()))
        target.find_waiting()
        target.catch_up()
    assert app.wait(receipt) == "visible"


def test_a_new_document_gets_no_grant_before_the_link_that_waits(empty):
    set_up(app := empty, is_mixed=True)
    app.change("INSERT INTO folder_shares VALUES (3, 'barred', 'eve', NULL)")
    app.commit("INSERT INTO documents VALUES (4, 3)", "INSERT INTO folder_shares VALUES (1, 'barred', 'ann', NULL)")
    deliver_only(app, "document:4")
    deliver_only(app, "folder:1")
    app.commit("INSERT INTO document_shares VALUES (4, 'viewer', 'eve', NULL)")
    deliver_only(app, "document:4")
    assert not app.allows("eve", 4)


def test_a_revocation_that_was_refused_with_its_whole_tenant_still_comes_first(empty, monkeypatch):
    file = FILE.replace("{table: ", "{tenant: org, table: ").replace("  - table:", "  - tenant: org\n    table:")
    column = f"ADD org text NOT NULL DEFAULT '{empty.tenant}'"
    names = ("teams", "members", "folders", "documents", "folder_shares", "document_shares")
    with_tenants = TABLES + "".join(f"ALTER TABLE {each} {column};" for each in names)
    (app := empty).set_up(file + "  - {table: teams, tenant: org}", tables=with_tenants, schema=PLAIN)
    app.change(ROWS, "INSERT INTO document_shares VALUES (1, 'viewer', NULL, 1)")

    def refusing(*_):
        raise CallFailed("slow down", grpc.StatusCode.RESOURCE_EXHAUSTED)

    with monkeypatch.context() as patch:
        patch.setattr(StoredRows, "_send", refusing)
        assert app.change("DELETE FROM document_shares") == "refused"
    app.sql("UPDATE ringward_sync.ringward_outbox SET due_at = due_at + 999 WHERE error <> ''")
    assert (app.change(EVE_IN_TEAM), app.allows("eve")) == ("visible", False)


class OneByOne:
    """In place of chance: delivers one due entity at a time, the first or the last by name."""

    def __init__(self, is_last):
        self.is_last = is_last

    def choice(self, options):
        return options[0]

    def sample(self, names, _):
        return names and [names[-self.is_last]]


@pytest.fixture
def late(monkeypatch):
    """Every blocking change counts as a backlog."""
    monkeypatch.setattr(order, "_LATE_S", -1)


def deliver_only(app, *names):
    with app.target() as target:
        target.deliver(names)


@pytest.mark.parametrize("is_mixed", [False, True])
def test_a_new_member_does_not_get_what_the_same_transaction_takes_from_the_team(empty, is_mixed):
    set_up(app := empty, is_mixed=is_mixed)
    app.change("INSERT INTO document_shares VALUES (1, 'viewer', NULL, 1)")
    receipt = app.commit("INSERT INTO members VALUES (1, 'eve')", "DELETE FROM document_shares")
    deliver_only(app, "team:1")
    assert (app.allows("eve"), app.wait(receipt)) == (False, "pending")
    app.deliver()
    assert ("team:1#member@user:eve" in app.stored(), app.wait(receipt)) == (True, "visible")


@pytest.mark.parametrize("is_mixed", [False, True])
def test_a_new_member_does_not_get_what_an_earlier_transaction_takes_from_the_team(empty, is_mixed):
    set_up(app := empty, is_mixed=is_mixed)
    app.change("INSERT INTO document_shares VALUES (1, 'viewer', NULL, 1)")
    app.commit("DELETE FROM document_shares")
    app.commit("INSERT INTO members VALUES (1, 'eve')")
    deliver_only(app, "team:1")
    assert not app.allows("eve")


@pytest.mark.usefixtures("late")
@pytest.mark.parametrize("is_mixed", [False, True])
def test_leaving_a_team_waits_for_no_backlog(empty, is_mixed):
    set_up(app := empty, is_mixed=is_mixed)
    app.change("INSERT INTO document_shares VALUES (1, 'viewer', NULL, 1); INSERT INTO members VALUES (1, 'eve')")
    app.commit("INSERT INTO document_shares VALUES (2, 'viewer', 'ann', NULL); INSERT INTO members VALUES (1, 'ann')")
    receipt = app.commit("DELETE FROM members WHERE person = 'eve'")
    deliver_only(app, "team:1")
    assert (app.allows("eve"), app.wait(receipt)) == (False, "visible")


@pytest.mark.usefixtures("late")
@pytest.mark.parametrize("barred", ["document_shares VALUES (1", "folder_shares VALUES (1"])
def test_nor_does_joining_a_team_that_is_barred(empty, barred):
    set_up(app := empty, is_mixed=True)
    app.change(EVE_VIEWS_FOLDER, f"INSERT INTO {barred}, 'barred', NULL, 1)")
    app.commit("UPDATE documents SET parent = 1 WHERE id = 3")
    app.commit(EVE_IN_TEAM)
    deliver_only(app, "team:1")
    assert not app.allows("eve")


@pytest.mark.usefixtures("late")
def test_but_joining_does_not_overtake_while_the_first_grant_of_the_team_is_being_sent(empty, monkeypatch):
    set_up(app := empty, is_mixed=True)
    app.change("INSERT INTO document_shares VALUES (3, 'barred', NULL, 1)")
    app.commit("INSERT INTO document_shares VALUES (1, 'viewer', NULL, 1)")
    send = StoredRows._send

    def after_others(*given):
        monkeypatch.setattr(StoredRows, "_send", send)
        app.commit("INSERT INTO folder_shares VALUES (1, 'barred', 'eve', NULL)")
        app.commit(EVE_IN_TEAM)
        deliver_only(app, "team:1")
        return send(*given)

    monkeypatch.setattr(catch_up, "_WAIT_FOR_LEASE_S", 0)
    monkeypatch.setattr(StoredRows, "_send", after_others)
    deliver_only(app, "document:1")
    assert ("document:1#viewer@team:1#member" in app.stored(), app.allows("eve")) == (True, False)


def test_nor_does_the_deletion_of_a_document(empty):
    set_up(app := empty, is_mixed=True)
    app.change("INSERT INTO folder_shares VALUES (1, 'viewer', 'eve', NULL)")
    app.commit("INSERT INTO members VALUES (1, 'ann')")
    receipt = app.commit("DELETE FROM documents WHERE id = 1")
    deliver_only(app, "document:1")
    assert (app.allows("eve"), app.wait(receipt)) == (False, "visible")


def test_documents_wait_neither_for_each_other_nor_for_the_grants_of_folders(empty):
    set_up(app := empty, is_mixed=True)
    app.commit("INSERT INTO document_shares SELECT id, 'viewer', 'ann' FROM documents", EVE_VIEWS_FOLDER)
    deliver_only(app, "folder:2")
    deliver_only(app, "document:1")
    assert app.allows("ann")


@pytest.mark.parametrize("is_mixed", [False, True])
def test_a_catch_up_needs_no_pause_in_the_changes(empty, monkeypatch, is_mixed):
    set_up(app := empty, is_mixed=is_mixed)
    receipt = app.commit(EVE_IN_TEAM, "DELETE FROM documents WHERE id = 3")
    deliver_only(app, "team:1")
    marks_of = catch_up.marks_of

    def after_a_commit(*given):
        app.commit("INSERT INTO members VALUES (1, 'ann')", "INSERT INTO document_shares VALUES (1, 'barred', 'ann')")
        return marks_of(*given)

    monkeypatch.setattr(catch_up, "marks_of", after_a_commit)
    with app.target() as target:
        target.find_waiting()
        target.catch_up()
    assert ("team:1#member@user:eve" in app.stored(), app.wait(receipt)) == (True, "visible")


def test_a_link_that_waits_is_not_mistaken_for_a_subject_with_the_same_id(empty):
    set_up(app := empty, is_mixed=False)
    app.commit("DELETE FROM documents WHERE id = 3")
    app.commit("UPDATE folders SET parent = 1 WHERE id = 3", "INSERT INTO folder_shares VALUES (3, 'viewer', NULL, 1)")
    deliver_only(app, "folder:3")
    app.deliver()
    assert {"folder:3#parent@folder:1", "folder:3#viewer@team:1#member"} <= app.stored()


def test_a_change_that_waits_is_not_due(empty):
    set_up(app := empty, is_mixed=False)
    app.commit("DELETE FROM documents WHERE id = 3", "INSERT INTO members VALUES (1, 'eve')")
    deliver_only(app, "team:1")
    with app.target() as target:
        assert target.due_marks(wait_s=0) == ["document:3"]


def test_no_grant_precedes_the_first_load_of_the_bans(empty):
    app = empty
    rows = f"{ROWS}; INSERT INTO document_shares VALUES (1, 'barred', NULL, 1); INSERT INTO members VALUES (1, 'eve')"
    app.set_up(FILE + TEAM_BANS, tables=TABLES + rows, schema=MIXED)
    receipt = app.commit("INSERT INTO document_shares VALUES (1, 'viewer', 'eve'), (1, 'viewer', 'ann')")
    app.deliver()
    assert (app.allows("eve"), app.wait(receipt)) == (False, "pending")
    app.command("run", "--once")
    assert (app.allows("eve"), app.allows("ann"), app.wait(receipt)) == (False, True, "visible")


def test_a_new_document_waits_for_whoever_has_left_its_folder(empty):
    set_up(app := empty, is_mixed=True)
    app.change("INSERT INTO folder_shares VALUES (1, 'viewer', NULL, 1); INSERT INTO members VALUES (1, 'eve')")
    app.commit("DELETE FROM members", "INSERT INTO document_shares VALUES (2, 'barred', 'ann', NULL)")
    deliver_only(app, "team:1")
    app.commit("INSERT INTO documents VALUES (4, 1)")
    deliver_only(app, "document:4")
    assert not app.allows("eve", 4)


def test_transactions_that_overlap_are_ordered_by_their_commits(empty):
    set_up(app := empty, is_mixed=False)
    app.change("INSERT INTO document_shares VALUES (1, 'viewer', NULL, 1)")
    with psycopg.connect(app.uri) as other:
        other.execute("INSERT INTO members VALUES (1, 'eve')")
        app.commit("DELETE FROM document_shares")
    deliver_only(app, "team:1")
    with app.target() as target:
        assert (app.allows("eve"), target.due_marks(wait_s=0)) == (False, ["document:1"])
