"""Deliveries, repairs and the search for drift never take the twin of a wanted row for a stray."""

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, mapped_column

from ringward.schema.compiler import compile_schema
from ringward_client import Entity, Related, Relationship, SubjectSet
from ringward_client.outbox.twins import twin_names
from tests.sdk.drive import SCHEMA
from tests.sdk.outbox.drift_passes import drift_after_pass, small_pages_without_pauses
from tests.sdk.outboxes import engine, run, stack, start
from tests.support.renamed_schemas import LIVE

__all__ = ("engine", "small_pages_without_pauses", "stack", "start")

SPELLINGS = [("blocked", "member", "public"), ("banned", "people", "open"), ("banned", "member", "public")]
ROWS = (
    "INSERT INTO users VALUES ('eve')",
    "INSERT INTO docs VALUES (1, 'eve', 'x', true)",
)


@pytest.fixture
def ringward_schema():
    return LIVE


@pytest.fixture(params=SPELLINGS, ids="-".join)
def outbox(request, engine, start):
    relation, userset, attribute = request.param
    base = type("Renamed", (DeclarativeBase,), {})
    subjects = [Related("who", type="user"), Related("team", type="team", relation=userset)]
    entity = Entity("doc", relations={relation: subjects}, attributes={attribute: "flag"})
    columns = {name: mapped_column(kind) for name, kind in (("who", sa.Text), ("team", sa.Text), ("flag", sa.Boolean))}
    user = {"__tablename__": "users", "__ringward__": Entity("user"), "id": mapped_column(sa.Text, primary_key=True)}
    doc = {"__tablename__": "docs", "__ringward__": entity, "id": mapped_column(sa.Integer, primary_key=True)}
    base.models = type("User", (base,), user), type("Doc", (base,), doc | columns)
    outbox = start(base)
    run(engine, *ROWS)
    return outbox


@pytest.fixture
def stored(ringward_client):
    return lambda: {*map(str, ringward_client.relationships("doc:1"))}


def test_a_repair_and_a_pass_find_the_strays_and_no_twin(outbox, ringward_client, stored):
    before = stored()
    assert {"doc:1#banned@team:x#people", "doc:1#blocked@team:x#member"} < before
    assert (outbox.reconcile().examples, drift_after_pass(outbox)) == ([], set())
    ringward_client.write(Relationship("doc:1", "blocked", SubjectSet("team:y", "member")))
    assert len(drift_after_pass(outbox)) == 1
    assert outbox.reconcile(repair=True, max_deletions=1).extra == 1
    assert stored() == before


@pytest.mark.usefixtures("outbox")
def test_a_change_of_one_subject_keeps_the_others(engine, stored):
    before = stored()
    run(engine, "UPDATE docs SET who = 'bob'")
    assert stored() == {row.replace("eve", "bob") for row in before}


@pytest.mark.usefixtures("outbox")
def test_a_row_that_is_deleted_and_inserted_again_keeps_its_bans(engine, stored):
    before = stored()
    run(engine, "DELETE FROM docs", ROWS[1])
    assert stored() == before
    run(engine, "DELETE FROM docs")
    assert stored() == set()


@pytest.mark.usefixtures("outbox")
def test_a_declared_ban_outlasts_its_deleted_subject_under_both_names(engine, stored):
    before = stored()
    run(engine, "DELETE FROM users")
    assert stored() == before


@pytest.mark.parametrize("ringward_schema", [SCHEMA])
@pytest.mark.parametrize(("kind", "old"), [("team:1", "admin"), ("document:1", "level")])
def test_a_name_that_a_finished_rename_has_dropped_is_refused_and_delays_nothing_else(
    engine, start, ringward_client, kind, old
):
    outbox = start()
    run(
        engine,
        "INSERT INTO users VALUES ('eve')",
        "INSERT INTO teams VALUES (1)",
        "INSERT INTO memberships VALUES (1, 1, 'eve', 'admin')",
        "INSERT INTO documents (id, title, owner_id, level) VALUES (1, '', 'eve', 3)",
    )
    declared = "admin @user" if old == "admin" else "level integer"
    ringward_client.write_schema(SCHEMA.replace(declared, f"{declared.replace(old, 'other')} renamed from {old}\n"))
    ringward_client.write_schema(SCHEMA.replace(old, "other"))
    run(engine, "DELETE FROM memberships", "UPDATE documents SET owner_id = NULL, level = NULL")
    assert {each.relation for each in ringward_client.relationships()} <= {"other"}
    assert [*outbox.status().refused] == [kind]
    assert f"the schema has no {kind[:-2]}.{old}" in outbox.status().refused[kind]


def test_the_client_reads_the_clauses_as_the_server_does():
    text = LIVE + (
        "// entity a { relation b @user renamed from c }\n"
        "rule r(s string) { s == 'entity x { relation y @user renamed from z }' || s == \"//\" }\n"
        "entity renamed { /* relation d @user renamed from e */\n"
        "  relation from @user /* } */ @renamed#from renamed \t from entities // renamed from f\n"
        "  attribute tags string[] renamed from labels\n}\n"
    )
    renames = compile_schema(text).renames
    assert len(renames) == 5
    assert twin_names(text) == {
        (each.entity_type, name): each.other(name) for each in renames for name in (each.old, each.new)
    }
