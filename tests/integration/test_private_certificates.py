"""Every outgoing connection accepts the certificates that libpq accepts, and still verifies their chain and name.

Python's default contexts demand extensions that many private certificates lack.
"""

from __future__ import annotations

import asyncio
import re
import ssl
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import aiohttp.connector
import pytest
import requests
import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from google.oauth2.credentials import Credentials

from ringward.auth.issuer import opened_issuer
from ringward.auth.settings import OidcSettings
from ringward.cli.shadow_commands.shadow import _tls_arguments
from ringward.cluster.membership.consul import ConsulMembership
from ringward.cluster.redis_server import RedisServer
from ringward.model.errors import AuthzError, Misconfigured
from ringward.telemetry.destinations import Destination, Signal, Wire
from ringward.telemetry.export_queue import ExportFailed
from ringward.telemetry.exporters import Exporter
from ringward.telemetry.google_cloud import GoogleCredentials
from ringward.tools.documents.documents import read_document
from tests.support.certificates import Files
from tests.support.needs import require_program
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.support.programs import finished

Client = Callable[[str, Files], Awaitable[object]]
"""Calls ``host:port``. The CA is in the files' ``client_ca``, and in SSL_CERT_FILE for those without such an option."""


@pytest.fixture(autouse=True)
def _system_trusts_the_ca(monkeypatch: pytest.MonkeyPatch, files: Files) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(files.client_ca))
    monkeypatch.setenv("SSL_CERT_DIR", str(files.folder))
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(files.client_ca))
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setattr(aiohttp.connector, "_SSL_CONTEXT_VERIFIED", ssl.create_default_context())


@pytest.fixture
def files(tmp_path: Path) -> Files:
    """A certificate for localhost without an authority key identifier, from a CA without a key usage."""
    ca_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))

    def issued(name: str, own: ec.EllipticCurvePrivateKey, extension: x509.ExtensionType) -> bytes:
        now = datetime.now(UTC)
        issuer, subject = (x509.Name.from_rfc4514_string(f"CN={each}") for each in ("private CA", name))
        builder = x509.CertificateBuilder(
            issuer, subject, own.public_key(), x509.random_serial_number(), now - timedelta(1), now + timedelta(1)
        )
        certificate = builder.add_extension(extension, critical=False).sign(ca_key, hashes.SHA256())
        return certificate.public_bytes(serialization.Encoding.PEM)

    made = Files(tmp_path)
    made.client_ca.write_bytes(issued("private CA", ca_key, x509.BasicConstraints(ca=True, path_length=None)))
    made.cert.write_bytes(issued("server", key, x509.SubjectAlternativeName([x509.DNSName("localhost")])))
    made.key.write_bytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    return made


@asynccontextmanager
async def tls_server(cert: Path, key: Path) -> AsyncIterator[tuple[int, list[bytes]]]:
    """The port of a server that refuses every request, and the requests that have reached it."""
    received: list[bytes] = []

    class Refusing(asyncio.Protocol):
        def connection_made(self, transport: Any) -> None:
            self.transport = transport

        def data_received(self, data: bytes) -> None:
            received.append(data)
            self.transport.write(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
            self.transport.abort()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert, key)
    async with await asyncio.get_running_loop().create_server(Refusing, "127.0.0.1", 0, ssl=context) as server:
        yield server.sockets[0].getsockname()[1], received


async def redis(address: str, files: Files) -> None:
    server = RedisServer.of(f"rediss://{address}?ca={files.client_ca}")
    async with server.connected(PATIENCE_S) as client, server.request(PATIENCE_S):
        await client.get("key")


async def consul(address: str, files: Files) -> None:
    await anext(ConsulMembership.of(f"consul://{address}?scheme=https&ca={files.client_ca}").views())


async def consul_by_system_cas(address: str, _: Files) -> None:
    await anext(ConsulMembership.of(f"consul://{address}?scheme=https").views())


async def token_issuer(address: str, _: Files) -> None:
    settings = OidcSettings(f"https://{address}", "api", start_tries=1, fetch_timeout_s=PATIENCE_S)
    async with opened_issuer(settings):
        pytest.fail("the server has no keys")


async def _export(wire: Wire, address: str) -> None:
    destination = Destination(wire, f"https://{address}/traces", is_encrypted=True, headers={})
    exporter = Exporter(Signal.TRACES, destination, retries=False)
    try:
        await asyncio.to_thread(exporter.send, [])
    finally:
        exporter.close()


async def otlp(address: str, _: Files) -> None:
    await _export(Wire.OTLP_HTTP, address)


async def zipkin(address: str, _: Files) -> None:
    await _export(Wire.ZIPKIN, address)


async def google_token(address: str, _: Files) -> None:
    login = Credentials(None, "refresh", token_uri=f"https://{address}", client_id="id", client_secret="secret")  # type: ignore[no-untyped-call]
    await asyncio.to_thread(GoogleCredentials(login, "project", "url"), requests.PreparedRequest())


async def document(address: str, _: Files) -> None:
    await asyncio.to_thread(read_document, f"https://{address}/schema.perm")


async def shadow(address: str, files: Files) -> None:
    given = {"http_tls_cert_path": files.cert, "http_tls_key_path": files.key, "primary_ca": files.client_ca}
    _, context, _ = _tls_arguments("http", "http/1.1", {**given, "primary_name": ""})
    host, _, port = address.partition(":")
    reader, writer = await asyncio.open_connection(host, port, ssl=context)
    writer.write(b"request")
    try:
        await reader.read()
    finally:
        writer.transport.abort()


CLIENTS = [redis, consul, consul_by_system_cas, token_issuer, otlp, zipkin, google_token, document, shadow]
_ERRORS = (AuthzError, ExportFailed, OSError)


@pytest.mark.parametrize("client", CLIENTS)
async def test_a_certificate_without_optional_extensions_is_accepted(client: Client, files: Files) -> None:
    async with tls_server(files.cert, files.key) as (port, received):
        with suppress(*_ERRORS):
            await client(f"localhost:{port}", files)
    assert received


@pytest.mark.parametrize("client", CLIENTS)
async def test_a_certificate_for_another_name_is_refused(client: Client, files: Files) -> None:
    async with tls_server(files.cert, files.key) as (port, received):
        with pytest.raises(_ERRORS, match="IP address mismatch"):
            await client(f"127.0.0.1:{port}", files)
    assert not received


@pytest.mark.parametrize("client", CLIENTS)
async def test_a_certificate_of_another_ca_is_refused(client: Client, files: Files) -> None:
    files.write(trustme.CA().issue_cert("localhost"))
    async with tls_server(files.cert, files.key) as (port, received):
        with pytest.raises(_ERRORS, match="unable to get local issuer"):
            await client(f"localhost:{port}", files)
    assert not received


@pytest.mark.parametrize("client", [redis, consul, shadow])
async def test_a_ca_that_is_named_replaces_those_of_the_system(client: Client, files: Files, tmp_path: Path) -> None:
    (tmp_path / "named").mkdir()
    named = Files(tmp_path / "named")
    named.write(trustme.CA().issue_cert("localhost"))
    trustme.CA().cert_pem.write_to_path(named.client_ca)
    async with tls_server(files.cert, files.key) as (port, received):
        with pytest.raises(_ERRORS, match="unable to get local issuer"):
            await client(f"localhost:{port}", named)
    assert not received


@pytest.mark.parametrize("name", ["missing", "empty"])
async def test_the_system_cas_do_not_stand_in_for_the_unusable_ca_of_a_grpc_collector(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "empty").touch()
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", str(tmp_path / name))
    destination = Destination(Wire.OTLP_GRPC, "127.0.0.1:1", is_encrypted=True, headers={})
    with pytest.raises(Misconfigured, match="OTEL_EXPORTER_OTLP_CERTIFICATE"):
        Exporter(Signal.TRACES, destination).close()


@pytest.mark.slow
@pytest.mark.parametrize("command", ["health", "check doc:1#view@user:ann"])
def test_the_system_cas_do_not_stand_in_for_the_empty_ca_of_a_command(command: str, tmp_path: Path) -> None:
    empty = tmp_path / "ca.pem"
    empty.touch()
    result = finished(*command.split(), f"--address=127.0.0.1:{free_port()}", f"--tls-ca={empty}", home=tmp_path)
    assert result.returncode != 0
    assert "is empty" in " ".join(result.stderr.split())


async def test_a_collector_is_verified_only_by_the_ca_that_is_named_for_it(
    files: Files, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    trustme.CA().cert_pem.write_to_path(tmp_path / "other.pem")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", str(tmp_path / "other.pem"))
    async with tls_server(files.cert, files.key) as (port, _):
        with pytest.raises(ExportFailed, match="unable to get local issuer"):
            await otlp(f"localhost:{port}", files)


@pytest.mark.slow
def test_the_certificates_of_the_manual_pass_the_strict_verification_of_other_programs(tmp_path: Path) -> None:
    require_program("openssl")
    page = (Path(__file__).parents[2] / "docs/guides/security.md").read_text(encoding="utf-8")
    (recipe,) = re.findall(r"```sh\n(openssl req.*?)```", page, re.DOTALL)
    script = f"{recipe}openssl verify -x509_strict -CAfile nodes-ca.pem node.pem"
    done = subprocess.run(["sh", "-ec", script], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
