"""The password's source, and the names that a passfile is searched for, are those that the driver would use."""

import inspect
import os

import pytest
from asyncpg.connect_utils import _parse_connect_dsn_and_args

from ringward.model.errors import Misconfigured
from ringward.storage.postgres.pool.password_source import FixedPassword, password_sources
from tests.support.seeds import seeded


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)
    return tmp_path


def by_driver(uri):
    """Parse an address; this connects to nothing."""
    unset = dict.fromkeys(inspect.signature(_parse_connect_dsn_and_args).parameters)
    return _parse_connect_dsn_and_args(**unset | {"dsn": uri, "ssl": False})


def test_random_addresses_are_completed_as_the_driver_does(home, monkeypatch):
    chance = seeded(1)

    def some(**options):
        return {name: chance.choice(values) for name, values in options.items() if chance.random() < 0.3}

    for _ in range(150):
        query = some(host=["q", "q:7", "/q"], port=["3"], user=["q"], dbname=["q"], database=["r"], password=["q"])
        service = some(host=["s", "s:8"], port=["4"], user=["s"], dbname=["s"], database=["t"], password=["s"])
        variables = some(PGHOST=["e", "e,f:9"], PGPORT=["5"], PGUSER=["e"], PGDATABASE=["e"], PGPASSWORD=["e"])
        (home / ".pg_service.conf").write_text("[s]\n" + "".join(f"{name}={text}\n" for name, text in service.items()))
        uri = "postgres://{}{}{}?service=s{}".format(
            chance.choice(["", "u%40x@", "u:@", "u:p%3A@"]),
            chance.choice(["", "", "H", "h:1", "h:1,i", "[::1]:2,[::2]", "%2Fsocket:6"]),
            chance.choice(["", "/d%20b"]),
            "".join(f"&{name}={text}" for name, text in query.items()),
        )
        with monkeypatch.context() as patched:
            for name, text in variables.items():
                patched.setenv(name, text)
            addresses, expected = by_driver(uri)
            source = password_sources(uri, None)[0]
        if expected.password:
            assert source == FixedPassword(expected.password, source.name), uri
            continue
        assert {(key.user, key.database) for key in source.keys} == {(expected.user, expected.database)}, uri
        found = [
            f"{key.host}/.s.PGSQL.{key.port}" if key.is_socket else (key.host, int(key.port)) for key in source.keys
        ]
        # Without a host, the driver tries the usual sockets and then localhost.
        assert found == (addresses[-1:] if source.keys[0].host == "localhost" else addresses), (uri, service, variables)


def test_the_passfile_is_that_of_the_address_the_service_the_variable_or_the_home_folder(home, monkeypatch):
    def passfile_of(options):
        (source,) = password_sources(f"postgres://h/d{options}", None)
        return str(source.path), source.is_named

    (home / ".pg_service.conf").write_text("[s]\npassfile=/service\n")
    assert passfile_of("") == (f"{home}/.pgpass", False)
    monkeypatch.setenv("PGPASSFILE", "/variable")
    assert passfile_of("") == ("/variable", True)
    assert passfile_of("?service=s") == ("/service", True)
    assert passfile_of("?service=s&passfile=/address") == ("/address", True)


def test_a_malformed_service_file_is_named_without_its_password(home):
    (home / ".pg_service.conf").write_text("[s]\npassword=%hush\n")
    with pytest.raises(Misconfigured, match=r"\.pg_service\.conf is malformed") as caught:
        password_sources("postgres://h/d?service=s", None)
    assert "hush" not in str(caught.value)
