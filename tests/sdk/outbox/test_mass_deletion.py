"""A repair from an empty database, another one or a shard does not erase the tenant."""

from argparse import ArgumentParser
from functools import partial

import pytest
import sqlalchemy as sa

from ringward_client import Attribute, TooManyDeletions
from ringward_client.outbox import commands, reconciliation
from ringward_client.rows import comparison
from ringward_client.sqlalchemy import Outbox
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.tables import Base, engine_for


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture
def outbox_with(application_uri, ringward_client):
    """Returns the outbox of a database that has some folders, and no marks."""

    def fill(ids, owner="ann"):
        with engine.begin() as connection:
            for each in ids:
                connection.execute(sa.text("INSERT INTO folders VALUES (:id, :owner)"), {"id": each, "owner": owner})
            connection.execute(sa.text("DELETE FROM ringward_outbox"))
        return outbox

    engine = engine_for(application_uri)
    outbox = Outbox(ringward_client, engine, Base)
    Base.metadata.create_all(engine)
    yield fill
    outbox.close()
    engine.dispose()


def owners(ids, owner="ann"):
    return {f"folder:{each}#owner@user:{owner}" for each in ids}


@pytest.mark.parametrize(
    ("count", "ids", "owner"),
    [
        pytest.param(20, (), "ann", id="empty"),
        pytest.param(1, (), "ann", id="empty, small tenant"),
        pytest.param(20, range(100, 200), "ann", id="other ids"),
        pytest.param(20, range(20), "ben", id="other owners"),
        pytest.param(11, range(11), "ben", id="other owners, just too many"),
        pytest.param(10, range(2), "ben", id="small, mostly not replaced"),
        pytest.param(6, range(3), "ann", id="small shard"),
        pytest.param(20, range(10), "ann", id="equal shard"),
        pytest.param(20, range(11), "ann", id="slightly larger shard"),
    ],
)
def test_a_mass_deletion_needs_the_option(outbox_with, ringward_client, count, ids, owner):
    ringward_client.write(*owners(range(count)))
    outbox = outbox_with(ids, owner)
    with pytest.raises(TooManyDeletions, match=rf"of {count} of folder\.owner"):
        outbox.reconcile(repair=True)
    assert stored(ringward_client) == owners(range(count))
    outbox.reconcile(repair=True, allow_mass_deletion=True)
    assert stored(ringward_client) == owners(ids, owner)


@pytest.mark.parametrize("max_deletions", [5, 1000])
@pytest.mark.parametrize("is_delivered", [False, True])
def test_changes_of_the_application_are_no_mass_deletion(
    outbox_with, application_uri, ringward_client, monkeypatch, max_deletions, is_delivered
):
    def change_between_the_reads(wanted, stored):
        stored = list(stored)
        with (engine := engine_for(application_uri)).begin() as connection:
            connection.execute(sa.text("UPDATE folders SET owner = 'ben'"))
        engine.dispose()
        if is_delivered:
            outbox.deliver()
        return comparison(wanted, stored)

    ringward_client.write(*owners(range(21)))
    outbox = outbox_with(range(20))
    monkeypatch.setattr(reconciliation, "comparison", change_between_the_reads)
    outbox.reconcile(repair=True, max_deletions=max_deletions)
    assert stored(ringward_client) == owners(range(20), "ben")


def test_a_large_relation_does_not_hide_the_loss_of_a_small_attribute(outbox_with, ringward_client):
    ringward_client.write(*owners(range(50)), *(Attribute(f"document:{each}", "level", 1) for each in range(3)))
    with pytest.raises(TooManyDeletions, match=r"3 of 3 of document\.level"):
        outbox_with(range(50)).reconcile(repair=True)


@pytest.mark.parametrize(
    ("count", "kept", "owner"),
    [(1, 1, "ben"), (3, 3, "ben"), (3, 2, "ben"), (10, 10, "ben"), (3, 1, "ann"), (20, 12, "ann")],
)
def test_an_ordinary_repair_needs_no_option(outbox_with, ringward_client, count, kept, owner):
    ringward_client.write(*owners(range(count)))
    outbox_with(range(kept), owner).reconcile(repair=True)
    assert stored(ringward_client) == owners(range(kept), owner)


@pytest.mark.parametrize("size", [2, 19])
def test_a_shard_repairs_only_its_own_entities(outbox_with, ringward_client, size):
    ringward_client.write(*owners(range(2, 20)), *owners([0], "eve"))
    outbox_with([0], owner="")
    report = outbox_with(range(1, size)).reconcile(repair=True, shard=True)
    assert (report.missing, report.extra) == (1, 1)
    assert stored(ringward_client) == owners(range(1, 20))


def test_the_command_has_both_options(outbox_with, ringward_client):
    ringward_client.write(*owners(range(20)))
    commands.add_arguments(parser := ArgumentParser())
    for words, code, left in ([], 2, 20), (["--shard"], 0, 20), (["--allow-mass-deletion"], 0, 0):
        options = parser.parse_args(["reconcile", "--repair", *words])
        assert outbox_with(()).run_command(partial(commands.run, options=options, out=print, err=print)) == code
        assert len(stored(ringward_client)) == left


@pytest.mark.parametrize(
    ("sizes", "stops"), [([3], False), ([3, 3], False), ([3] * 4, True), ([3] * 30, True), ([3, 50], True)]
)
def test_replaced_relations_must_be_small_together(sizes, stops):
    def rows(person):
        yield from (("doc", str(each), "owner", "user", "ann", "", "") for each in range(1000))
        for number, size in enumerate(sizes):
            yield from (("room", "lab", f"r{number}", "user", f"{person}{each}", "", "") for each in range(size))

    with comparison(rows("new"), rows("old")) as compared:
        assert bool(compared.mass_deletion()) == stops


@pytest.mark.parametrize(("guests", "owners", "stops"), [(4, 990, False), (3000, 1000, True), (3, 900, True)])
def test_a_replacement_is_small_and_the_rest_agrees(guests, owners, stops):
    def rows(person, guests, owners):
        yield from (("doc", str(each), "owner", "user", "ann", "", "") for each in range(owners))
        yield from (("room", "lab", "guest", "user", f"{person}{each}", "", "") for each in range(guests))

    with comparison(rows("new", guests, owners), rows("old", 3, 1000)) as compared:
        assert bool(compared.mass_deletion()) == stops
