"""Relationships keep their times and wildcards on every way that data can travel, or the way refuses."""

import csv
import io
import signal
from contextlib import closing
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

import ringward_client as sdk
from ringward.model.periods import Period, Relationship, time_at
from ringward.model.tuples import RelationTuple
from ringward.tools.client.data_text import DataPattern
from ringward.tools.client.feed import follow
from ringward.tools.client.pages import current_snap_token, read_items
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.backup.state import client_for
from ringward.tools.transfer.following.change_copier import ChangeCopier, CopyOptions
from tests.support.filled_nodes import command, rows_of
from tests.support.patience import PATIENCE_S
from tests.support.permify_api import permify
from tests.support.programs import read_until, started

SCHEMA = """
entity user {}
entity doc { relation viewer @user @user:*  relation banned @user @user:*  permission view = viewer not banned }
"""
PAST, SOON, LATER, LAST = 1_000_000_000, 4_000_000_000, 4_000_003_600, 4_100_000_000
KEYS = [RelationTuple("doc", "1", relation, "user", user) for relation in ("viewer", "banned") for user in "ab*"]
PERIODS = st.builds(Period, st.sampled_from([None, PAST, SOON]), st.sampled_from([None, LATER, LAST]))
WRITES = st.lists(st.tuples(st.sampled_from(KEYS), st.none() | PERIODS), min_size=1, max_size=6)
TENANTS = (f"travel-{number}" for number in count())


def tenant_on(node):
    client = client_for(node, next(TENANTS))
    write_version(client, SCHEMA)
    return client


def access(node):
    """What is stored, which decides all later access, and who may view now."""
    with sdk.Client(node.address, tenant=node.tenant, timeout=PATIENCE_S) as client:
        return rows_of(node), client.check_many([(f"user:{user}", "view", "doc:1") for user in "abc"])


def imported(target, name, text, *options):
    with TemporaryDirectory() as folder:
        Path(folder, name).write_text(text)
        command(target, "import", Path(folder, name), *options)


def by_export(name):
    def way(source, target, _since, _until):
        with TemporaryDirectory() as folder:
            command(source, "export", Path(folder, name))
            command(target, "import", Path(folder, name), "--schema", "keep")

    return way


def by_printing(output):
    return lambda source, target, *_: imported(
        target, "rows", command(source, "data", "read", "--output", output).stdout
    )


def by_table(source, target, _since, _until):
    text = io.StringIO()
    rows = (
        [str(key), *("" if bound is None else f"{time_at(bound):%Y-%m-%d %H:%M:%S}" for bound in period)]
        for key, period in read_items(source, DataPattern())
    )
    csv.writer(text).writerows([["relationship", "first", "last"], *rows])
    imported(target, "rows.csv", text.getvalue(), "--start-column=first", "--end-column=last", "--time-zone=UTC")


def by_apply(source, target, _since, _until):
    command(target, "data", "apply", "--delete", "doc:1", *(f"--write={row}" for row in rows_of(source)))


def by_copy(source, target, since, until):
    copier = ChangeCopier(source, target, CopyOptions())
    with closing(follow(source, since)) as commits:
        for _, commit in zip(range(until), commits, strict=False):
            copier.copy(commit.changes)
    assert not copier.refused
    assert not copier.waiting


def by_client(source, target, since, _until):
    with (
        sdk.Client(source.address, tenant=source.tenant, timeout=PATIENCE_S) as reader,
        sdk.Client(target.address, tenant=target.tenant, timeout=PATIENCE_S) as writer,
    ):
        reader.write("doc:end#viewer@user:end")
        with closing(reader.watch(since)) as commits:
            for commit in commits:
                if any(each.entity == "doc:end" for each in commit.written):
                    break
                writer.apply(delete=commit.deleted, write=commit.written + commit.pending)
        reader.delete("doc:end#viewer@user:end")


WAYS = {
    "export": by_export("tenant.jsonl"),
    "validation file": by_export("tenant.yaml"),
    "text": by_printing("text"),
    "json": by_printing("jsonl"),
    "table": by_table,
    "apply": by_apply,
    "copy": by_copy,
    "client": by_client,
}


@pytest.mark.extended
@pytest.mark.parametrize("stores", [("embedded", "postgres"), ("postgres", "embedded")], ids="-to-".join)
@settings(max_examples=30)
@given(writes=WRITES)
@example(
    writes=[(KEYS[2], Period(None, LATER)), (KEYS[3], Period()), (KEYS[3], Period(SOON, LAST)), (KEYS[0], Period())]
)
def test_every_transfer_method_preserves_access(nodes, stores, writes):
    source = tenant_on(nodes[stores[0]])
    since = current_snap_token(source)
    for key, period in writes:
        command(
            source, "data", *(("delete", str(key)) if period is None else ("write", str(Relationship(key, period))))
        )
    expected = access(source)
    for name, way in WAYS.items():
        target = tenant_on(nodes[stores[1]])
        way(source, target, since, len(writes))
        assert access(target) == expected, name


@pytest.mark.slow
def test_a_copy_to_a_target_without_times_warns_and_fails_on_a_future_expiry(nodes, tmp_path):
    source = tenant_on(nodes["postgres"])
    target = client_for(nodes["embedded"], source.tenant)
    write_version(target, SCHEMA)
    since = current_snap_token(source)
    timed, pending, plain = Relationship(KEYS[0], Period(None, LATER)), Relationship(KEYS[1], Period(SOON)), KEYS[3]
    command(source, "data", "write", str(timed), str(pending), str(plain))
    at = ("--address", source.address, "--tenant", source.tenant, "--since", since)
    with permify(target.address, {}) as other, started("data", "watch", *at, "--to", other, home=tmp_path) as process:
        assert read_until(process, "~") == f"~ {pending}\n"
        process.send_signal(signal.SIGINT)
        errors = " ".join(process.communicate()[1].split())
    assert process.returncode == 1
    assert f"cannot keep the times of {timed}" in errors
    assert f"unless the copy goes on: {pending}" in errors
    assert rows_of(target) == (str(plain), str(timed.key))
