"""An option or variable that asks for a protected connection works or is refused, for nodes and commands alike."""

import pytest

from ringward.config.postgres_uri import PostgresUri, is_postgres_address
from ringward.config.postgres_warnings import foreign_uri
from tests.support.patience import PATIENCE_S
from tests.support.programs import finished, started

UNSUPPORTED = [
    ("channel_binding", "PGCHANNELBINDING", "require"),
    ("channel_binding", "PGCHANNELBINDING", "Required"),
    ("gssencmode", "PGGSSENCMODE", "require"),
    ("require_auth", "PGREQUIREAUTH", "scram-sha-256"),
    ("requirepeer", "PGREQUIREPEER", "postgres"),
    ("requiressl", "PGREQUIRESSL", "1"),
    ("sslcertmode", "PGSSLCERTMODE", "require"),
    ("sslcrldir", "PGSSLCRLDIR", "/etc/lists"),
]

any_database = pytest.mark.parametrize("parse", [PostgresUri.parse, foreign_uri])


@pytest.fixture(autouse=True)
def service_file(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path / ".pg_service.conf"


@any_database
@pytest.mark.parametrize(("option", "variable", "value"), UNSUPPORTED)
def test_what_the_driver_cannot_do_is_refused_from_each_place(
    parse, option, variable, value, service_file, monkeypatch
):
    service_file.write_text(f"[s]\n{option}={value}\n")
    for address in (f"postgres://h/d?{option}={value}", f"{option}={value} host=h"):
        assert is_postgres_address(address)
        with pytest.raises(ValueError, match=f"the option {option} asks for"):
            parse(address)
    with pytest.raises(ValueError, match=f"{option} in the service file asks for"):
        parse("postgres://h/d?service=s")
    monkeypatch.setenv(variable, value)
    with pytest.raises(ValueError, match=f"{variable} asks for"):
        parse("postgres://h/d")


def test_values_that_demand_nothing_are_accepted_and_override_a_variable(monkeypatch):
    monkeypatch.setenv("PGCHANNELBINDING", "require")
    monkeypatch.setenv("PGGSSENCMODE", "disable")
    monkeypatch.setenv("PGREQUIRESSL", "0")
    assert PostgresUri.parse("postgres://h/d?channel_binding=prefer&sslcertmode=allow").uri == "postgres://h/d"


@any_database
def test_a_service_that_would_be_passed_over_is_refused(parse, service_file, monkeypatch):
    with pytest.raises(ValueError, match=r"service file .* has no such service"):
        parse("postgres://h/d?service=s")
    service_file.write_text("[s]\nsslmode=require\n")
    monkeypatch.setenv("PGSERVICE", "s")
    with pytest.raises(ValueError, match="PGSERVICE is not read"):
        parse("postgres://h/d")
    parse("postgres://h/d?service=s")


@any_database
@pytest.mark.parametrize("mode", ["", "&sslmode=allow", "&sslmode=prefer"])
@pytest.mark.parametrize(("option", "variable"), [("sslrootcert", "PGSSLROOTCERT"), ("sslcrl", "PGSSLCRL")])
def test_a_file_that_would_verify_nothing_is_refused(parse, option, variable, mode, monkeypatch):
    with pytest.raises(ValueError, match=f"the option {option} has no effect.*sslmode=verify-full"):
        parse(f"postgres://h/d?{option}=/etc/a.pem{mode}")
    monkeypatch.setenv(variable, "/etc/a.pem")
    with pytest.raises(ValueError, match=f"{variable} has no effect"):
        parse(f"postgres://h/d?user=u{mode}")
    parse("postgres://h/d?sslmode=disable")


def test_a_revocation_list_needs_a_ca():
    with pytest.raises(ValueError, match="sslcrl has no effect"):
        PostgresUri.parse("postgres://h/d?sslmode=require&sslcrl=/etc/a.crl")
    PostgresUri.parse("postgres://h/d?sslmode=require&sslcrl=/etc/a.crl&sslrootcert=/etc/a.pem")


@any_database
def test_options_behind_a_number_sign_are_not_dropped(parse):
    with pytest.raises(ValueError, match="%23") as refused:
        parse("postgres://h/d?password=a#hush&sslmode=require")
    assert "hush" not in str(refused.value)


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "serve --grpc-port=0 --http-enabled=false --database-uri",
        "migrate up --database-uri",
        "repair datastore --dry-run --database-uri",
    ],
)
def test_the_variable_for_the_system_cas_refuses_a_server_without_tls(command, database, tmp_path):
    with started(*command.split(), database, home=tmp_path, environment={"PGSSLROOTCERT": "system"}) as process:
        _, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode != 0
    assert "does not encrypt connections" in " ".join(errors.split())


@pytest.mark.slow
@pytest.mark.parametrize("command", [("migrate", "status"), ("repair", "datastore", "--dry-run")])
def test_commands_that_change_the_database_refuse_a_search_path_too(database, tmp_path, command):
    result = finished(*command, f"--database-uri={database}?search_path=blue", home=tmp_path)
    assert result.returncode != 0
    assert "separates nothing" in " ".join(result.stderr.split())
