"""A list filter, run as SQL through both ORMs, selects exactly the rows that the naive evaluator allows."""
# ruff: noqa: PLC0415 - Django must be configured first

import asyncio
from dataclasses import replace
from itertools import product
from typing import NamedTuple
from uuid import UUID

import pytest
import sqlalchemy as sa
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from ringward.api.rpc.permission import LookupService
from ringward.engine.decisions import ALLOWED, FAILED
from ringward.engine.lookup import filters
from ringward.model.check import Question
from ringward.model.errors import AuthzError
from ringward.model.lookup import FilterRequest
from ringward.model.periods import Period
from ringward.model.tuples import EntityRef
from ringward.schema.compiler import compile_schema
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from ringward_client import Condition
from ringward_client.conditions import ID, translated
from ringward_client.encoding import condition_of
from ringward_client.sqlalchemy.filters import _SqlAlchemyExpressions
from tests.sdk.drive import settings as django_settings
from tests.sdk.drive.tables import engine_for
from tests.support.cases import PERMISSIONS, RELATIONS, TYPES, cases
from tests.support.database_clock import START, DatabaseClock
from tests.support.naive import NaiveEvaluator
from tests.support.pipeline import Pipeline
from tests.support.writes import write_to

KEY = "0b9f6f0e-7c1d-4e55-9a3b-5d2f4c6e8a10"
IDS = {  # for a and b, which a careless comparison confuses, and one that Ringward has never seen
    "text": ("abc", "ABC", "abcd"),
    "integer": ("7", "007", "8"),
    "uuid": (KEY, KEY.upper(), str(UUID(int=1))),
}
MEMBERS = (*PERMISSIONS, *RELATIONS, "flag")
PERIODS = st.sampled_from([None] * 5 + [Period(None, START + 5), Period(START + 5, None), Period(None, START + 50)])
_ANY_CASE = "CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)"


class Rows(NamedTuple):
    """A table with the columns number, id, flag and one for each relation, as each ORM sees it."""

    engine: sa.Engine
    table: sa.Table
    model: type


@pytest.fixture
def tables(application_uri):
    django_settings.configure()
    from django.apps.registry import Apps
    from django.db import models

    engine, metadata, found = engine_for(application_uri), sa.MetaData(), {}
    for kind, column_type, field in (
        ("text", sa.String(4, collation="nocase"), lambda: models.CharField(max_length=4, null=True)),
        ("integer", sa.Integer(), lambda: models.IntegerField(null=True)),
        ("uuid", sa.Uuid(), lambda: models.UUIDField(null=True)),
    ):
        columns = [sa.Column(name, column_type) for name in ("id", *RELATIONS)]
        table = sa.Table(kind + "s", metadata, sa.Column("number", sa.Integer), sa.Column("flag", sa.Boolean), *columns)
        fields = {name: field() for name in ("id", *RELATIONS)}
        fields |= {"number": models.IntegerField(primary_key=True), "flag": models.BooleanField(null=True)}
        meta = type("Meta", (), {"app_label": "rows", "db_table": table.name, "apps": Apps()})
        found[kind] = Rows(engine, table, type(kind, (models.Model,), {**fields, "Meta": meta, "__module__": __name__}))
    with engine.begin() as connection:
        if engine.dialect.name == "postgresql":
            connection.exec_driver_sql(_ANY_CASE)
        metadata.create_all(connection)
    connection = django_settings.connect(application_uri)
    yield found
    connection.close()
    engine.dispose()


def renamed(case, ids):
    """The case with other ids for a and b."""

    def rename(item):
        fields = [name for name in ("entity_id", "subject_id", "id") if name in item._fields]
        return item._replace(
            **{name: dict(zip("ab", ids, strict=False)).get(getattr(item, name), "*") for name in fields}
        )

    context = case.context
    return replace(
        case,
        tuples=tuple(map(rename, case.tuples)),
        attributes=tuple(map(rename, case.attributes)),
        context=replace(
            context, tuples=tuple(map(rename, context.tuples)), attributes=tuple(map(rename, context.attributes))
        ),
        questions=tuple(replace(each, subject=rename(each.subject)) for each in case.questions),
    )


def value_of(kind, text):
    """Raises ValueError for an id that no column of the kind can hold."""
    value = {"text": str, "integer": int, "uuid": UUID}[kind](text)
    if str(value) != text:
        raise ValueError(text)
    return value


def rows_of(case, kind, entity_type, targets, holds):
    """The rows that agree with the stored data. Of several subjects a column has the first."""
    for number, name in enumerate(IDS[kind]):
        flags = [each.value.value for each in case.attributes if each.key == (entity_type, name, "flag")]
        subjects = {}
        for row in reversed([row for row in case.tuples if row[:2] == (entity_type, name) and holds(row)]):
            if targets.get(row.relation) == (row.subject_type, row.subject_relation):
                subjects[row.relation] = row.subject_id
        try:
            values = {column: value_of(kind, text) for column, text in {"id": name, **subjects}.items()}
        except ValueError:
            continue
        yield {"number": number, "flag": next(iter(flags), None), **dict.fromkeys(RELATIONS), **values}


async def filters_of(case, periods, requests):
    clock = DatabaseClock()
    store = await SqliteStorage.open(None, clock=clock)
    await store.schemas.write("t1", case.schema)
    service, found = LookupService(Pipeline(store).invoker), []
    half = len(case.tuples) // 2
    for part in (case.tuples[:half], case.tuples[half:]):  # so that both the scan and the changes find exceptions
        await write_to(
            store,
            "t1",
            [Changeset(part, case.attributes, periods={row: periods[row] for row in part if row in periods})],
        )
        clock.set(10 * bool(found))
        await store.apply_due("t1")
        found = await asyncio.gather(*map(service.filter, requests), return_exceptions=True)
    await store.close()
    return found


def selected(rows, condition, names):
    """The numbers of the rows that each ORM selects."""
    from ringward_client.django.expressions import DjangoExpressions

    columns = {ID: "id", **{name: name.partition("@")[0] for name in names}}
    where = translated(
        condition, {name: rows.table.c[column] for name, column in columns.items()}, _SqlAlchemyExpressions()
    )
    with rows.engine.connect() as connection:
        yield set(connection.scalars(sa.select(rows.table.c.number).where(where)))
    fields = {name: rows.model._meta.get_field(column) for name, column in columns.items()}
    yield set(
        rows.model.objects.filter(translated(condition, fields, DjangoExpressions())).values_list("pk", flat=True)
    )


@pytest.mark.parametrize("kind", IDS)
def test_null_columns_and_similar_ids_match_only_under_not(tables, kind):
    rows, (same, similar, other) = tables[kind], IDS[kind]
    cells = [(value_of(kind, same), True), (value_of(kind, other), False), (None, None)]
    with rows.engine.begin() as connection:
        for number, (value, flag) in enumerate(cells):
            connection.execute(rows.table.insert(), {"number": number, RELATIONS[0]: value, "flag": flag})
    names = [RELATIONS[0], "flag"]
    for condition, numbers in (
        (Condition("in", column=RELATIONS[0], values=(same,)), {0}),
        (Condition("in", column=RELATIONS[0], values=(similar,)), set()),
        (Condition("is_true", column="flag"), {0}),
    ):
        assert [*selected(rows, condition, names)] == [numbers] * 2
        assert [*selected(rows, Condition("not", operands=(condition,)), names)] == [{0, 1, 2} - numbers] * 2


@pytest.mark.slow
@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(cases(), st.sampled_from([*IDS]), st.sampled_from(TYPES), st.data())
def test_a_filter_selects_the_rows_that_checks_allow(tables, monkeypatch, case, kind, entity_type, data):
    monkeypatch.setattr(filters, "_FEW_RESULTS", data.draw(st.sampled_from([0, 0, 100])))
    monkeypatch.setattr(filters, "_IDS_INSTEAD_OF_SCAN", 0)
    monkeypatch.setattr("ringward.engine.lookup.columns.MAX_TIMED", data.draw(st.sampled_from([0, 100])))
    case, rows = renamed(case, IDS[kind]), tables[kind]
    schema = compile_schema(case.schema)
    periods = {row: period for row in case.tuples if (period := data.draw(PERIODS))}
    choices = {name: [*found, *found, None] for name, found in schema.entities[entity_type].relations.items()}
    targets = {name: target for name in RELATIONS if (target := data.draw(st.sampled_from(choices[name])))}
    names = [f"{name}@{target.type}#{target.relation}".rstrip("#") for name, target in targets.items()]
    names += data.draw(st.sampled_from([["flag"], []]))
    asked = [(each.permission, each.subject) for each in case.questions]
    requests = [FilterRequest("t1", entity_type, *each, 10_000, context=case.context, columns=names) for each in asked]
    # An application may clear the column of a relationship that is not in effect, or leave it.
    cleared = {row for row in periods if not periods[row].holds_at(START + 10) and data.draw(st.booleans())}
    stored = [*rows_of(case, kind, entity_type, targets, lambda row: row not in cleared)]
    with rows.engine.begin() as connection:
        connection.execute(rows.table.delete())
        connection.execute(rows.table.insert(), stored)
    naive = NaiveEvaluator(schema, case.tuples, case.attributes, case.context, periods=periods, time=START + 10)
    for (name, subject), response in zip(asked, asyncio.run(filters_of(case, periods, requests)), strict=True):
        outcomes = [naive.outcome(Question(EntityRef(entity_type, each), name, subject)) for each in IDS[kind]]
        if isinstance(response, AuthzError):
            others = product(TYPES, (*IDS[kind], "*"), MEMBERS)
            anywhere = (naive.outcome(Question(EntityRef(*each[:2]), each[2], subject)) for each in others)
            assert FAILED in anywhere or not case.context.data or case.context.attributes, response
            continue
        assert FAILED not in outcomes
        allowed = {row["number"] for row in stored if outcomes[row["number"]] == ALLOWED}
        condition, denied = condition_of(response.condition), {row["number"] for row in stored} - allowed
        assert [*selected(rows, condition, names)] == [allowed] * 2
        assert [*selected(rows, Condition("not", operands=(condition,)), names)] == [denied] * 2  # NULL under not
