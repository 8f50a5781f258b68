"""A passfile is read as libpq reads it."""

import pytest
from psycopg import pq
from psycopg.conninfo import make_conninfo

from ringward.storage.postgres.pool.passfile import PassfileKey, find_password
from tests.support.seeds import seeded

KEY = PassfileKey("db", "5432", "app", "ann")
CASES = [
    (r"db:5432:app:ann:db\:5432/?token=1", "db:5432/?token=1"),
    (r"*:*:*:*:a\\b\c", r"a\bc"),
    ("*:*:*:*:a:b", "a"),
    ("*:*:*:*:ends\\", "ends\\"),
    ("*:*:*:*: blanks \r\n", " blanks "),
    ("#*:*:*:*:comment\n\nshort:line\n*:*:*:bob:other\n*:*:*:ann:first\n*:*:*:*:second", "first"),
    (r"\d\b:*:*:*:escaped", "escaped"),
    ("*:*:*:*:\n*:*:*:*:second", ""),
    (r"\*:*:*:*:star", None),
    ("d*:*:*:*:prefix\nDB:*:*:*:capitals\n db:*:*:*:indented", None),
]


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "passfile"
    path.touch(0o600)
    return path


def by_libpq(file, key):
    """Ask libpq, which looks the password up before it finds sslmode invalid, and so never connects."""
    options = make_conninfo(
        host=key.host, port=key.port, dbname=key.database, user=key.user, passfile=str(file), sslmode="invalid"
    )
    connection = pq.PGconn.connect_start(options.encode())
    try:
        assert b"invalid sslmode" in connection.error_message
        return connection.password.decode()
    finally:
        connection.finish()


@pytest.mark.parametrize(("text", "password"), CASES)
def test_the_first_matching_line_gives_the_password(file, text, password):
    file.write_bytes(text.encode())
    assert find_password(text, KEY) == password
    assert by_libpq(file, KEY) == (password or "")


@pytest.mark.parametrize(
    ("folder", "text", "password"),
    [
        ("/var/run/postgresql", "/var/run/postgresql:*:*:*:folder\nlocalhost:*:*:*:local", "local"),
        ("/cloudsql/db", "localhost:*:*:*:local\n/cloudsql/db:*:*:*:folder", "folder"),
        ("/cloudsql/db", "localhost:*:*:*:local", "local"),
        ("/tmp", "/tmp:*:*:*:folder", "folder"),
    ],
)
def test_a_socket_is_localhost_or_its_folder(folder, text, password):
    assert find_password(text, KEY._replace(host=folder)) == password


def test_random_files_give_the_same_password_as_in_libpq(file):
    chance = seeded(1)
    names = ["a", "b", "*", "::1", "a:b", "a\\", "#a", "é", "a b"]
    pieces = ["a", "b", ":", "\\", "\\\\", "\\:", "*", "#", " ", "\r", "\n", "é", "\u2028"]

    def noise():
        return "".join(chance.choices(pieces, k=chance.randrange(5)))

    def field(name):
        escaped = "".join(f"\\{each}" if each in "\\:" or chance.random() < 0.2 else each for each in name)
        return chance.choices(["*", name, escaped, noise()], [3, 3, 3, 1])[0]

    matched = 0
    for _ in range(400):
        key = PassfileKey(chance.choice(names), "5432", chance.choice(names), chance.choice(names))
        text = "".join(":".join([*map(field, key), noise()]) + chance.choice(["\n", "\r\n", ""]) for _ in range(2))
        file.write_bytes(text.encode())
        found = find_password(text, key) or ""
        assert found == by_libpq(file, key), (text, key)
        matched += bool(found)
    assert matched > 100
