"""TLS to the database, by what its URI asks for."""

from __future__ import annotations

import shutil
import ssl
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from ringward.config.postgres_uri import PostgresUri
from ringward.model.errors import StorageFailed
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.postgres import PostgresServer, migrate, plain_user, postgres_server
from tests.support.server_name import resolve_name


@pytest.fixture(scope="module")
def authority() -> trustme.CA:
    return trustme.CA()


@pytest.fixture(scope="module")
def server(authority: trustme.CA) -> Iterator[PostgresServer]:
    with postgres_server() as made:
        migrate(made.uri())
        issued = authority.issue_cert("127.0.0.1", "database.test")
        key = made.folder / "data" / "server.key"
        issued.private_key_pem.write_to_path(str(key))
        (made.folder / "data" / "server.crt").write_bytes(b"".join(blob.bytes() for blob in issued.cert_chain_pems))
        key.chmod(0o600)
        if user := plain_user():
            shutil.chown(key, user)
        made.configure(ssl="on")
        made.stop()
        made.start()
        yield made


@pytest.mark.parametrize("mode", ["require", "verify-ca", "verify-full"])
async def test_the_connection_is_encrypted_as_the_uri_asks(
    server: PostgresServer, authority: trustme.CA, tmp_path: Path, mode: str
) -> None:
    authority.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    root = f"&sslrootcert={tmp_path / 'ca.pem'}" if mode != "require" else ""
    store = await PostgresStorage.open(PostgresSettings(f"{server.uri()}?sslmode={mode}{root}"))
    rows = await store._pools.writer.fetch("SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()")
    assert rows[0]["ssl"] is True
    await store.ping()
    await store.close()


async def test_each_address_of_a_name_needs_the_certificate_of_that_name(server, authority, tmp_path, monkeypatch):
    authority.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    uri = f"{server.uri()}?sslmode=verify-full&sslrootcert={tmp_path / 'ca.pem'}"
    for name in ("database.test", "other.test"):
        resolve_name(monkeypatch, name, ["127.0.0.2", "127.0.0.1"])
    store = await PostgresStorage.open(PostgresSettings(uri.replace("127.0.0.1", "database.test")))
    await store.close()
    with pytest.raises(StorageFailed, match="certificate"):
        await PostgresStorage.open(PostgresSettings(uri.replace("127.0.0.1", "other.test")))


async def test_the_variable_for_the_system_cas_verifies_chain_and_name(server, authority, tmp_path, monkeypatch):
    def settings(host: str) -> PostgresSettings:
        return PostgresSettings(PostgresUri.parse(server.uri().replace("127.0.0.1", host)).uri)

    monkeypatch.setenv("PGSSLROOTCERT", "system")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    resolve_name(monkeypatch, "other.test", ["127.0.0.1"])
    authority.cert_pem.write_to_path(str(tmp_path / "system.pem"))
    await (await PostgresStorage.open(settings("127.0.0.1"))).close()
    with pytest.raises(StorageFailed, match="mismatch"):
        await PostgresStorage.open(settings("other.test"))
    trustme.CA().cert_pem.write_to_path(str(tmp_path / "system.pem"))
    with pytest.raises(StorageFailed, match="unable to get local issuer"):
        await PostgresStorage.open(settings("127.0.0.1"))


async def test_a_revoked_certificate_is_refused(server, authority, tmp_path):
    now = datetime.now(UTC)
    issuer = x509.load_pem_x509_certificate(authority.cert_pem.bytes())
    shown = x509.load_pem_x509_certificate((server.folder / "data" / "server.crt").read_bytes())
    revoked = x509.RevokedCertificateBuilder(shown.serial_number, now - timedelta(1)).build()
    builder = x509.CertificateRevocationListBuilder(issuer.subject, now - timedelta(1), now + timedelta(1))
    key = serialization.load_pem_private_key(authority.private_key_pem.bytes(), None)
    signed = builder.add_revoked_certificate(revoked).sign(key, hashes.SHA256())
    (tmp_path / "ca.crl").write_bytes(signed.public_bytes(serialization.Encoding.PEM))
    authority.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    uri = f"{server.uri()}?sslmode=verify-full&sslrootcert={tmp_path}/ca.pem&sslcrl={tmp_path}/ca.crl"
    with pytest.raises(StorageFailed, match="revoked"):
        await PostgresStorage.open(PostgresSettings(PostgresUri.parse(uri).uri))


async def test_an_untrusted_certificate_raises_storage_failed(server: PostgresServer, tmp_path: Path) -> None:
    trustme.CA().cert_pem.write_to_path(str(tmp_path / "other.pem"))
    uri = f"{server.uri()}?sslmode=verify-full&sslrootcert={tmp_path / 'other.pem'}"
    with pytest.raises(StorageFailed, match="certificate") as caught:
        await PostgresStorage.open(PostgresSettings(uri))
    assert isinstance(caught.value.__cause__, ssl.SSLCertVerificationError)
