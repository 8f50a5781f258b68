"""Logins to a real server with passwords from each source, and what a refusal says."""

import asyncio
import errno
import os
import shutil
import subprocess
import threading
from dataclasses import replace

import pytest
import trustme
from structlog.testing import capture_logs

from ringward.model.errors import StorageFailed, Unavailable
from ringward.storage.postgres.admin.readiness import open_connection, wait_for_server
from ringward.storage.postgres.pool import idle_connections, login, passwords
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.local.postgres_server import programs_folder
from ringward.tools.transfer.permify.database import PermifyDatabase, PermifyUnavailable
from ringward.tools.transfer.reconcile.database import ReadFailed, open_database
from tests.support.eventually import eventually, wait_until
from tests.support.passwords import MountedSecret, ask_for_passwords, set_password
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.postgres import plain_user, postgres_server
from tests.support.processes import free_port

pytestmark = pytest.mark.slow

PASSWORD = "hush:5432/?token=\\é"
ESCAPED = r"hush\:5432/?token=\\é"
TOKEN = "db.example.com:5432/?Action=connect&X-Amz-Security-Token=" + "hush%2B" * 135  # 1 kB


@pytest.fixture(scope="module")
def server():
    with postgres_server() as made:
        issued = trustme.CA().issue_cert("127.0.0.1")
        key = made.folder / "data" / "server.key"
        issued.private_key_pem.write_to_path(str(key))
        issued.cert_chain_pems[0].write_to_path(str(key.with_name("server.crt")))
        key.chmod(0o600)
        if user := plain_user():
            shutil.chown(key, user)
        made.configure(ssl="on", unix_socket_directories=str(made.folder))
        made.execute("; ".join(f"CREATE ROLE {role} LOGIN" for role in ("app", "iam", "trusted", "banned", "rotated")))
        set_password(made, "app", PASSWORD)
        set_password(made, "iam", TOKEN)
        ask_for_passwords(
            made,
            "hostssl all iam all password",
            "host all iam,banned all reject",
            "host all trusted,unknown all trust",
            "host all all all scram-sha-256",
            "local all all scram-sha-256",
        )
        yield made


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)
    login._warn_once.cache_clear()
    return tmp_path


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "secret"
    path.touch(0o600)
    return path


def uri_of(server, user="app", **options):
    query = "&".join(f"{name}={value}" for name, value in options.items())
    return f"postgres://{user}@127.0.0.1:{server.port}/postgres?{query}".removesuffix("?")


async def logs_in(uri, **settings):
    connection = await open_connection(PostgresSettings(uri, **{"connect_timeout_s": PATIENCE_S} | settings))
    await connection.close()


async def refusal(uri, kind=StorageFailed, **settings):
    with pytest.raises(kind) as caught:
        await logs_in(uri, **settings)
    assert "hush" not in str(caught.value)
    return str(caught.value)


@pytest.mark.parametrize(
    ("text", "works"),
    [
        (f"#*:*:*:*:wrong\r\n*:1:*:*:wrong\r\n127.0.0.1:*:postgres:app:{ESCAPED}:more\r\n*:*:*:*:wrong\r\n", True),
        (f"*:*:*:*:wrong\n*:*:*:app:{ESCAPED}", False),
        (f"localhost:*:*:*:{ESCAPED}", False),
    ],
)
async def test_a_passfile_works_if_it_does_for_psql(server, file, text, works):
    file.write_bytes(text.encode())
    uri = uri_of(server, passfile=file)
    psql = [programs_folder() / "psql", "-Xw", "-c", "SELECT", uri]
    ran = await asyncio.to_thread(subprocess.run, psql, capture_output=True, check=False)
    assert (ran.returncode == 0) is works
    await (logs_in(uri) if works else refusal(uri))


async def test_each_host_gets_the_password_of_its_own_line(server, file, caplog):
    down = free_port()
    file.write_text(f"*:{down}:*:*:wrong\n*:{server.port}:*:*:{ESCAPED}\n")
    await logs_in(f"postgres://app@127.0.0.1:{down},127.0.0.1:{server.port}/postgres?passfile={file}")
    assert not caplog.messages


@pytest.mark.parametrize("host", ["localhost", "{}"])
async def test_a_socket_has_the_line_of_localhost_or_of_its_folder(server, file, host):
    file.write_text(f"{host.format(server.folder)}:{server.port}:*:*:{ESCAPED}\n")
    await logs_in(f"postgres://app@/postgres?host={server.folder}&port={server.port}&passfile={file}")


@pytest.mark.parametrize("mode", [0o400, 0o440, 0o640, 0o660, 0o644])
@pytest.mark.parametrize("named_by", ["passfile", "PGPASSFILE", "password_file"])
async def test_a_mounted_file_works_and_only_access_for_all_warns(server, home, monkeypatch, caplog, mode, named_by):
    is_bare = named_by == "password_file"
    path = MountedSecret(home / "mount", PASSWORD if is_bare else f"*:*:*:*:{ESCAPED}", mode=mode).path
    if named_by == "PGPASSFILE":
        monkeypatch.setenv(named_by, str(path))
    uri = uri_of(server, passfile=path) if named_by == "passfile" else uri_of(server)
    for _ in range(2):
        await logs_in(uri, password_file=path if is_bare else None)
    assert ["is open to all users" in each for each in caplog.messages] == [True] * (mode == 0o644)


async def test_the_passfile_in_the_home_folder_must_be_private(server, home, caplog):
    (home / ".pgpass").write_text(f"*:*:*:*:{ESCAPED}")
    (home / ".pgpass").chmod(0o640)
    assert ".pgpass cannot be used: its mode is 0640; change that to 0600" in await refusal(uri_of(server))
    await logs_in(uri_of(server, "trusted"))
    assert ["its mode is 0640" in each for each in caplog.messages] == [True]
    (home / ".pgpass").chmod(0o600)
    await logs_in(uri_of(server))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["", "\n", "\r\n"])
async def test_a_byte_order_mark_and_the_final_line_break_are_not_part_of_the_password(server, file, encoding, end):
    file.write_bytes(f"{PASSWORD}{end}".encode(encoding))
    await logs_in(uri_of(server), password_file=file)
    file.write_bytes(f"*:*:*:*:{ESCAPED}{end}".encode(encoding))
    await logs_in(uri_of(server, passfile=file))


async def test_a_long_token_is_sent_in_cleartext_over_tls(server, file):
    file.write_text(f"{TOKEN}\n")
    await logs_in(uri_of(server, "iam", sslmode="require"), password_file=file)
    file.write_text("*:*:*:iam:" + TOKEN.replace(":", r"\:"))
    await logs_in(uri_of(server, "iam", sslmode="require", passfile=file))
    file.write_text("expired")
    assert f"the password in the password file {file}" in await refusal(
        uri_of(server, "iam"), Unavailable, password_file=file
    )


async def test_a_passfile_needs_the_escapes_of_libpq(server, file):
    uri = uri_of(server, passfile=file, sslmode="disable")
    file.write_text(f"*:*:*:*:{PASSWORD}\n")
    with pytest.raises(StorageFailed, match="refuses the user or the password"):
        await logs_in(uri)
    file.write_text(f"*:*:*:*:{ESCAPED}\n")
    await logs_in(uri)


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"hush", "refuses the user or the password in the password file {} (password authentication failed for"),
        (f"{PASSWORD}\n\n".encode(), "{}, whose blanks and further line breaks count as part of the password"),
        (b"\n", "needs the password file {}, which cannot be used: it is empty"),
        (b"hush\xe9", "{}, which cannot be used: not UTF-8 text"),
        (b"hush\0", "has a NUL character"),
    ],
)
async def test_a_bad_password_file_is_named(server, file, content, cause):
    file.write_bytes(content)
    assert cause.format(file) in await refusal(uri_of(server), Unavailable, password_file=file)


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"*:*:*:*:hush:x", "the password in the passfile {file} for 127.0.0.1:{port}:postgres:app (password auth"),
        (b"hush", "no password is given and the passfile {file} has no line for 127.0.0.1:{port}:postgres:app"),
        (b"", "{file} has no line for"),
        (b"*:*:*:*:", "{file} has an empty password for"),
        (b"*:*:*:*:hush\xe9", "{file} cannot be used: not UTF-8 text: see line 1"),
    ],
)
async def test_a_bad_passfile_is_named(server, file, content, cause):
    file.write_bytes(content)
    assert cause.format(file=file, port=server.port) in await refusal(uri_of(server, passfile=file))


async def test_a_file_that_cannot_be_read_is_named(server, home, file, monkeypatch):
    def forbid(_):  # root may read any file
        raise PermissionError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(passwords, "read_limited", forbid)
    os.mkfifo(home / "pipe")
    causes = {home / "missing": "No such file", home: "it is not a regular", home / "pipe": "it is not a regular"}
    for path, cause in {**causes, file: "Permission denied"}.items():
        assert f"{path} cannot be used: {cause}" in await refusal(uri_of(server, passfile=path))
        assert f"{path}, which cannot be used: {cause}" in await refusal(
            uri_of(server), Unavailable, password_file=path
        )


async def test_other_refusals_name_their_cause(server, file, monkeypatch):
    assert "since no password is given" in await refusal(uri_of(server))
    assert "the user or the password in its URI" in await refusal(uri_of(server, "app:hush"))
    monkeypatch.setenv("PGPASSWORD", "hush")
    assert "the user or the password in PGPASSWORD" in await refusal(uri_of(server))
    file.write_text("hush")
    assert "by its pg_hba.conf; add a rule" in await refusal(uri_of(server, "banned"), password_file=file)
    assert 'LOGIN (role "unknown" does not exist)' in await refusal(uri_of(server, "unknown"), password_file=file)


async def test_a_source_that_is_not_used_warns(server, file, home, monkeypatch, caplog):
    await logs_in(uri_of(server, "trusted"))
    assert not caplog.messages
    await logs_in(uri_of(server, "trusted", passfile=home / "missing"))
    monkeypatch.setenv("PGPASSWORD", PASSWORD)
    await logs_in(uri_of(server, passfile=file))
    monkeypatch.setenv("PGPASSWORD", "hush")
    file.write_text(PASSWORD)
    await logs_in(uri_of(server), password_file=file)
    missing, passfile, variable = caplog.messages
    assert missing.endswith("missing cannot be used: No such file or directory")
    assert passfile.endswith(f"from PGPASSWORD, so the passfile {file} is ignored")
    assert variable.endswith(f"from the password file {file}, so PGPASSWORD is ignored")


async def test_a_hanging_file_system_takes_one_thread_and_leaves_the_loop_running(server, file, monkeypatch):
    is_back = threading.Event()
    reads = []

    def hang(path):
        reads.append(path)
        is_back.wait(PATIENCE_S)
        return path.read_bytes()

    monkeypatch.setattr(passwords, "read_limited", hang)
    file.write_text(PASSWORD)
    for _ in range(3):
        cause = await refusal(uri_of(server), Unavailable, password_file=file, connect_timeout_s=0.05)
        assert cause.endswith("reading it takes more than 0.05 s")
    await wait_until(lambda: reads)
    assert len(reads) == 1
    is_back.set()
    await logs_in(uri_of(server), password_file=file)


async def test_a_start_waits_for_the_password_file(server, home):
    path = home / "token"
    contents = iter(["", "expired", PASSWORD])

    async def sidecar(_):
        path.write_text(next(contents))

    with capture_logs() as logged:
        await wait_for_server(PostgresSettings(uri_of(server), password_file=path), NEVER_S, sidecar)
    causes = ("No such file", "it is empty", "authentication failed")
    assert all(cause in each["reason"] for cause, each in zip(causes, logged, strict=True))


@pytest.fixture
def rotating(server, home):
    """A secret and settings for the role ``rotated``, whose password is ``old``."""
    set_password(server, "rotated", "old")
    secret = MountedSecret(home / "mount", "old")
    settings = PostgresSettings(uri_of(server, "rotated", sslmode="disable"), password_file=secret.path)
    return secret, replace(settings, connect_timeout_s=PATIENCE_S, acquire_timeout_s=NEVER_S)


async def test_open_connections_serve_beyond_their_lifetime_while_logins_fail(server, rotating):
    async def backends():
        rows = await asyncio.gather(*(pool.fetch("SELECT pg_backend_pid(), pg_sleep(0.01)") for _ in range(5)))
        return {row[0] for (row,) in rows}

    async def is_replaced():
        return first.isdisjoint(await backends())

    secret, settings = rotating
    pool = await Pool.open(settings.writer_uri, place="PostgreSQL", settings=settings)
    try:
        secret.update("new")
        (connection,) = pool._connections._idle
        connection.replace_at = 0
        first = {connection.get_server_pid()}
        with capture_logs() as logged:
            await pool.fetch("SELECT")
            await wait_until(lambda: logged)
            assert await backends() == first
            set_password(server, "rotated", "new")
            await eventually(is_replaced)
        assert connection.is_closed()
        failed, *later = (each for each in logged if "logging in" in each["event"])
        assert str(secret.path) in failed["reason"]
        assert "logging in to the database works again" in [each["event"] for each in later]
    finally:
        await pool.close()


async def test_a_call_waits_for_a_short_rotation_and_fails_in_a_long_one(server, rotating, monkeypatch):
    secret, settings = rotating
    pool = await Pool.open(settings.writer_uri, place="PostgreSQL", settings=settings)
    try:
        monkeypatch.setattr(idle_connections, "_LOGIN_GRACE_S", NEVER_S)
        set_password(server, "rotated", "new")
        pool.replace_connections()
        with capture_logs() as logged:
            call = asyncio.create_task(pool.fetch("SELECT"))
            await wait_until(lambda: logged)
        secret.update("new")
        assert await call

        monkeypatch.setattr(idle_connections, "_LOGIN_GRACE_S", 0)
        secret.update("wrong")
        pool.replace_connections()
        before = (server.folder / "log").read_text().count("authentication failed")
        with pytest.raises(Unavailable):
            await pool.fetch("SELECT")
        errors = await asyncio.gather(*(pool.fetch("SELECT") for _ in range(15)), return_exceptions=True)
        told = "the store PostgreSQL needs a valid password, which the node does not have now"
        assert {(type(error), str(error)) for error in errors} == {(Unavailable, told)}
        assert (server.folder / "log").read_text().count("authentication failed") - before < 5
        secret.update("new")
        assert await pool.fetch("SELECT")
    finally:
        await pool.close()


def test_an_import_retries_a_password_that_has_worked(server, rotating):
    secret, _ = rotating
    secret.update("*:*:*:*:wrong")
    uri = uri_of(server, "rotated", passfile=secret.path)
    with pytest.raises(ReadFailed, match="the password in the passfile"):
        open_database(uri)
    database = PermifyDatabase(uri)
    try:
        with pytest.raises(UnusableFile, match="the password in the passfile"):
            database.connect()
        secret.update("*:*:*:*:old")
        with pytest.raises(UnusableFile, match="is no database of Permify"), database.snapshot():
            pass
        set_password(server, "rotated", "new")
        with pytest.raises(PermifyUnavailable, match="the password in the passfile"):
            database.connect()
        secret.update("*:*:*:*:new")
        database.connect()
    finally:
        database.close()
