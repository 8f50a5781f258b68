"""An option of the database's address works, warns or is refused."""

from contextlib import closing

import pytest

from ringward.config.loading import load_configuration
from ringward.config.postgres_warnings import OVERRIDDEN, foreign_uri
from ringward.storage.postgres.pool.connection import keepalive_settings
from ringward.storage.postgres.pool.sessions import POOLED
from ringward.tools.transfer.reconcile.database import open_database

REMEDY = "remove it, and the node keeps the data that it has"


def loaded(uri, key="database.uri", **environment):
    flags = {"database.writer.uri": ["postgres://w/d"]} if key == "database.reader.uri" else {}
    return load_configuration(flags=flags | {key: [uri]}, file=None, environment=environment)


def warnings_for(uri, **environment):
    return loaded(uri, **environment).warnings


@pytest.mark.parametrize("key", ["database.uri", "database.writer.uri", "database.reader.uri"])
@pytest.mark.parametrize(
    "uri",
    [
        "postgres://h/d?search_path=blue",
        "postgres://h/d?options=-c%20search_path%3Dblue",
        "postgres://h/d?options=-cwork_mem%3D1MB+-csearch_path%3Dblue",
        "postgres://h/d?options=--search-path%3Dblue",
        "postgres://h/d?options=-c+search%5C_path%3Dblue",
        "postgres://h/d?schema=blue",
        "postgres://h/d?currentSchema=blue",
        "postgres://h/d?Search_Path=blue",
        "search_path=blue host=h",
        " options=-csearch_path=blue host=h",
        "host=h dbname=d search_path=blue",
        "host=h options='-c SEARCH_PATH=blue'",
    ],
)
def test_a_search_path_stops_the_start(uri, key):
    (problem,) = loaded(uri, key).problems
    assert REMEDY in problem
    assert key in problem


def test_a_search_path_in_the_service_file_or_the_variable_stops_the_start(tmp_path, monkeypatch):
    (tmp_path / "services").write_text("[s]\noptions=-c search_path=blue\n")
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    (problem,) = loaded("postgres://h/d?service=s").problems
    assert "search_path in the service file separates nothing" in problem
    monkeypatch.setenv("PGOPTIONS", "-c search_path=blue")
    (problem,) = loaded("postgres://h/d").problems
    assert "search_path in PGOPTIONS separates nothing" in problem


@pytest.mark.parametrize(
    ("uri", "named"),
    [
        ("postgres://h/production?dbname=staging", "dbname"),
        ("postgres://h?dbname=a&database=b", "database"),
        ("postgres://h/d?port=6432&host=other", "port, host"),
        ("postgres://u:hush@h/d?user=v&password=hush2", "user, password"),
        ("postgres://h/d?application_name=mine&options=-c+jit%3Don", "application_name, jit"),
        ("postgres://h/d?plan_cache_mode=force_custom_plan", "plan_cache_mode"),
    ],
)
def test_an_option_without_effect_is_named(uri, named):
    (warning,) = warnings_for(uri)
    assert warning.endswith(f": {named}")
    assert "hush" not in warning


@pytest.mark.parametrize(
    "uri",
    [
        "postgres://u:p@h:1/d?sslmode=require&role=app&options=-c+work_mem%3D1MB&statement_timeout=1000",
        "postgres://?host=h&port=1&dbname=d&user=u&password=p",
        "postgres://u@/d?host=/run/postgresql&password=p",
        "host=/run/postgresql port=1 dbname=d user=u password=p",
        "host=h port=1 dbname=d user=u password=p",
    ],
)
def test_options_that_work_give_no_warning(uri):
    assert warnings_for(uri) == ()


def test_the_address_of_another_programs_database_may_have_a_search_path(monkeypatch):
    warnings = []
    monkeypatch.setattr("ringward.config.postgres_warnings._log.warning", warnings.append)
    assert foreign_uri("postgres://h/d?search_path=app") == "postgres://h/d?search_path=app"
    assert warnings == []
    assert foreign_uri("postgres://h/d?schema=App") == "postgres://h/d?search_path=%22App%22"
    foreign_uri("postgres://h/d?schema=public&dbname=other&connect_timeout=1")
    for name, warning in zip(("schema", "dbname", "connect_timeout"), warnings, strict=True):
        assert name in warning


@pytest.mark.parametrize(
    ("query", "variable"),
    [("?search_path=app", ""), ("?options=-csearch_path%3Dapp", "-c search_path=other"), ("", "-c search_path=app")],
)
def test_the_search_path_for_another_programs_database_takes_effect(database, query, variable, monkeypatch):
    monkeypatch.setenv("PGOPTIONS", variable)
    sql = "SELECT current_setting('search_path') AS path"
    with closing(open_database(f"{database}{query}")) as application, application.snapshot():
        application.columns(sql)
        assert list(application.rows(sql, {})) == [("app",)]


def test_a_node_does_not_read_the_options_of_libpqs_variable():
    (warning,) = warnings_for("postgres://h/d", PGOPTIONS="-c work_mem=1MB")
    assert warning.startswith("PGOPTIONS: ignored")


def test_the_overridden_settings_are_those_that_sessions_send():
    assert {*POOLED.required, *POOLED.preferred, *keepalive_settings(10)} == OVERRIDDEN


@pytest.mark.parametrize(
    ("uri", "named"),
    [
        ("postgres://h/d?sslmode=require&sslmode=disable", "sslmode"),
        ("postgres://h/d?sslmode=disable&sslmode=verify-full&sslrootcert=hush", "sslmode"),
        ("postgres://h/d?sslrootcert=hush&sslrootcert=system", "sslrootcert"),
        (
            "postgres://h/d?pgbouncer=true&pgbouncer=false&pool_max_conns=8&pool_max_conns=9",
            "pgbouncer, pool_max_conns",
        ),
        ("host=h host=g password=hush password=hush2 sslmode=require sslmode=disable", "host, password, sslmode"),
    ],
)
def test_an_option_with_two_values_is_named(uri, named):
    assert [each.partition("database.uri: ")[2] for each in warnings_for(uri)] == [
        f"options with several values, of which only one counts; give each once: {named}"
    ]


@pytest.mark.parametrize("uri", ["postgres://h/d?sslmode=require&sslmode=require", "host=h user=u user='u'"])
def test_an_option_may_repeat_its_value(uri):
    assert warnings_for(uri) == ()


@pytest.mark.parametrize("key", ["database.uri", "database.writer.uri", "database.reader.uri"])
@pytest.mark.parametrize(
    ("uri", "option"),
    [
        ("postgres://u:hush@h/d", "password"),
        ("postgres://u@h/d?password=hush", "password"),
        ("host=h password=hush", "password"),
        ("postgres://u@h/d?passfile=/hush", "passfile"),
        ("postgres://u:@h/d", ""),
    ],
)
def test_a_password_file_is_refused_beside_a_password_in_the_address(uri, option, key):
    flags = {"database.writer.uri": ["postgres://w/d"], key: [uri]}
    environment = {"RINGWARD_DATABASE_PASSWORD_FILE": "/secret"}
    problems = load_configuration(flags=flags, file=None, environment=environment).problems
    expected = f"{key}: has a {option}, and database.password_file is given too; remove one"
    assert [problem.partition(": ")[2] for problem in problems] == [expected] * bool(option)


def test_a_password_file_without_postgres_warns():
    (warning,) = warnings_for("data.db", RINGWARD_DATABASE_PASSWORD_FILE="/secret")
    assert warning.endswith("database.password_file: ignored, since database.engine is sqlite")
