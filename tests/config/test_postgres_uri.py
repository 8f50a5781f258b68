"""Addresses of PostgreSQL: as people and providers write them, and as the driver gets them."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.config.postgres_uri import PostgresUri, is_postgres_address


def credentials(text: str) -> tuple[str | None, str | None, str | None]:
    """User, password and host as the driver reads them."""
    parts = urlsplit(PostgresUri.parse(text).uri)
    return unquote(parts.username or ""), unquote(parts.password or ""), parts.hostname


@pytest.mark.parametrize(
    "uri",
    [
        "postgres://h/d",
        "postgresql://user:p%40ss@h1:1,h2:2/d?sslmode=verify-full&sslrootcert=/etc/ca.pem",
        "postgres:///d?host=/var/run/postgresql",
        "postgres://u@[::1]:5432/d",
        "postgres://[fe80::1]/d",
        "postgres://u:p@h:/d",
        "postgres://u:p@%2Frun%2Fpostgresql/d",
        "postgres://h/d?application_name=me%40home&temp_tablespaces=a,b",
    ],
)
def test_a_clean_address_stays_as_it_is(uri: str) -> None:
    assert PostgresUri.parse(uri) == PostgresUri(uri)


# --- options ---


@pytest.mark.parametrize("mode", ["cache_describe", "describe_exec", "mode_exec", "simple_protocol"])
def test_only_cache_statement_mode_keeps_prepared_statements(mode: str) -> None:
    assert PostgresUri.parse(f"postgres://h/d?default_query_exec_mode={mode}") == PostgresUri("postgres://h/d", False)
    usual = PostgresUri.parse("postgres://h/d?default_query_exec_mode=cache_statement")
    assert usual == PostgresUri("postgres://h/d", True)
    assert PostgresUri.parse("postgres://h/d?pgbouncer=true").keeps_statements is False


@pytest.mark.parametrize("mode", ["auto", "force_custom_plan", "disable"])
def test_plan_cache_mode_is_accepted_and_dropped(mode: str) -> None:
    assert PostgresUri.parse(f"postgres://h/d?plan_cache_mode={mode}&sslmode=require").uri == (
        "postgres://h/d?sslmode=require"
    )


def test_uri_options_map_to_settings() -> None:
    options = "connect_timeout=5&pool_max_conns=7&pool_min_conns=2&pool_max_conn_lifetime=1h&keepalives_idle=30"
    assert PostgresUri.parse(f"postgres://h/d?{options}") == PostgresUri(
        "postgres://h/d",
        settings={
            "database.connect_timeout": "5s",
            "database.max_open_connections": "7",
            "database.max_idle_connections": "2",
            "database.max_connection_lifetime": "1h",
            "database.health_check_period": "30s",
        },
    )
    assert PostgresUri.parse("postgres://h/d?connect_timeout=0").settings == {}


def test_harmless_options_are_dropped_and_listed() -> None:
    found = PostgresUri.parse("postgres://h/d?sslmode=require&channel_binding=prefer&keepalives=1&gssencmode=prefer")
    assert found == PostgresUri(
        "postgres://h/d?sslmode=require", ignored=("channel_binding", "keepalives", "gssencmode")
    )


@pytest.mark.parametrize(
    "option",
    ["gssencmode=require", "require_auth=scram-sha-256", "ssl=true", "replication=database", "connect_timeout=soon"],
)
def test_unsupported_options_are_rejected_by_name(option: str) -> None:
    with pytest.raises(ValueError, match=option.partition("=")[0]):
        PostgresUri.parse(f"postgres://u:hush@h/d?{option}")


def test_system_cas_require_hostname_verification(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("PGSSLROOTCERT", raising=False)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "public.pem"))
    (tmp_path / "public.pem").touch()

    for options in ("sslrootcert=system", "sslmode=verify-full&sslrootcert=system", "sslmode=verify-full"):
        found = PostgresUri.parse(f"postgres://h/d?{options}")
        assert found.uri == f"postgres://h/d?sslmode=verify-full&sslrootcert={tmp_path}/public.pem"
    own = "postgres://h/d?sslmode=verify-full&sslrootcert=/etc/ca.pem"
    assert PostgresUri.parse(own).uri == own
    with pytest.raises(ValueError, match="expected sslmode to be verify-full"):
        PostgresUri.parse("postgres://h/d?sslmode=require&sslrootcert=system")


@pytest.fixture
def verified(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The options with which the driver verifies a server by the system's CAs."""
    monkeypatch.setenv("HOME", str(tmp_path))
    for variable in ("PGSSLMODE", "PGSSLROOTCERT", "PGSERVICEFILE"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "public.pem"))
    (tmp_path / "public.pem").touch()
    return f"sslmode=verify-full&sslrootcert={tmp_path}/public.pem"


def test_system_cas_may_be_named_by_the_variable(verified, monkeypatch):
    monkeypatch.setenv("PGSSLROOTCERT", "system")
    for text in ("postgres://h/d", "postgres://h/d?sslmode=verify-full", "host=h dbname=d sslmode=verify-full"):
        assert PostgresUri.parse(text).uri == f"postgres://h/d?{verified}"
    own = "postgres://h/d?sslmode=verify-ca&sslrootcert=/etc/ca.pem"
    assert PostgresUri.parse(own).uri == own


def test_the_service_file_counts_before_the_variables(verified, tmp_path, monkeypatch):
    (tmp_path / ".pg_service.conf").write_text("[public]\nsslrootcert=system\n[own]\nsslrootcert=/etc/ca.pem\n")
    own = "postgres://h/d?service=own&sslmode=verify-full"
    assert PostgresUri.parse("postgres://h/d?service=public").uri == f"postgres://h/d?service=public&{verified}"
    assert PostgresUri.parse(own).uri == own
    monkeypatch.setenv("PGSSLROOTCERT", "system")
    assert PostgresUri.parse(own).uri == own


def test_the_mode_may_come_from_its_variable(verified, monkeypatch):
    monkeypatch.setenv("PGSSLMODE", "verify-full")
    assert PostgresUri.parse("postgres://h/d").uri == f"postgres://h/d?{verified}"
    monkeypatch.setenv("PGSSLMODE", "require")
    assert PostgresUri.parse("postgres://h/d?sslrootcert=system").uri == f"postgres://h/d?{verified}"


@pytest.mark.usefixtures("verified")
@pytest.mark.parametrize("mode", ["disable", "allow", "prefer", "require", "verify-ca"])
def test_system_cas_of_the_variable_need_the_name_verified(mode, monkeypatch):
    monkeypatch.setenv("PGSSLROOTCERT", "system")
    with pytest.raises(ValueError, match="expected sslmode to be verify-full, since PGSSLROOTCERT is system"):
        PostgresUri.parse(f"postgres://h/d?sslmode={mode}")
    monkeypatch.setenv("PGSSLMODE", mode)
    with pytest.raises(ValueError, match="expected sslmode to be verify-full"):
        PostgresUri.parse("postgres://h/d")


def test_system_cas_do_not_replace_a_root_certificate_that_cannot_be_read(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("PGSSLROOTCERT", raising=False)
    (tmp_path / ".postgresql").symlink_to(".postgresql")  # unlike a missing permission, a loop stops root too
    uri = "postgres://h/d?sslmode=verify-full"
    assert PostgresUri.parse(uri).uri == uri


# --- passwords ---


@pytest.mark.parametrize(
    "password", ["p@ss", "p@ss:w0rd", "-.$[_", "S3c@ret#Hush/Word", "se/cret", "a?b", "100%", "ü b", "a+b&c=d;e", "]@["]
)
def test_unencoded_password_is_accepted(password: str) -> None:
    for written in (password, quote(password, safe="")):
        assert credentials(f"postgres://app:{written}@127.0.0.1:5432/authz") == ("app", password, "127.0.0.1")


def test_a_user_may_have_an_at_sign_and_an_option_too() -> None:
    assert credentials("postgres://me@server:pw@host/d") == ("me@server", "pw", "host")
    assert credentials("postgres://app:pw@host:1/d?application_name=me@home") == ("app", "pw", "host")


@pytest.mark.parametrize("password", ["p@ss/word", "12/34", "p@ss?x=y", "p@ss?user=y"])
def test_a_password_that_could_be_a_host_must_be_encoded(password: str) -> None:
    with pytest.raises(ValueError, match="must be percent-encoded") as refusal:
        PostgresUri.parse(f"postgres://app:{password}@127.0.0.1:5432/authz")
    assert not any(part in str(refusal.value) for part in (password, "app", "authz"))


@settings(deadline=None)
@given(st.text(st.characters(codec="utf-8", exclude_characters="%"), min_size=1))
def test_password_is_parsed_intact_or_rejected_as_unencoded(password: str) -> None:
    address = f"postgres://app:{password}@127.0.0.1:5432/authz"
    try:
        found = credentials(address)
    except ValueError:
        with pytest.raises(ValueError, match="must be percent-encoded"):
            PostgresUri.parse(address)
    else:
        assert found == ("app", password, "127.0.0.1")


# --- other forms ---


@pytest.mark.parametrize(
    ("text", "uri"),
    [
        ("host=h port=5433 dbname=d user=u password=p@ss", "postgres://u:p%40ss@h:5433/d"),
        ("user='me too' password='it\\'s' host=h1,h2 port=1,2", "postgres://me%20too:it%27s@h1:1,h2:2"),
        ("host=::1 dbname = d sslmode=require", "postgres://[::1]/d?sslmode=require"),
        ("host=/run/postgresql dbname=d", "postgres:///d?host=/run/postgresql"),
    ],
)
def test_the_form_with_keywords_is_read_too(text: str, uri: str) -> None:
    assert PostgresUri.parse(text).uri == uri
    assert is_postgres_address(text)


@pytest.mark.parametrize(
    "text",
    [
        "hush",
        "hush.db",
        "mysql://u:hush@h/d",
        "host=h password='hush",
        "host=h,g port=1,2,3 password=hush",
        "postgres://",
        "postgres://u:hush@h/d?plan_cache_mode=x",
        "postgres://u:hush@h:99x/d",
        "postgres://u:hush@h:1,g:65536/d",
        "postgres://u:hush@h:0",
        "postgres://u@[::1]:hush/d",
        "postgres://u:hush@h h/d",
    ],
)
def test_invalid_uri_is_rejected_without_quoting_it(text: str) -> None:
    with pytest.raises(ValueError, match="expected ") as refusal:
        PostgresUri.parse(text)
    assert "hush" not in str(refusal.value)
