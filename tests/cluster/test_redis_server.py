"""Tests Redis URL parsing, secret redaction and connections."""

from __future__ import annotations

import asyncio
import ssl
from contextlib import closing
from pathlib import Path

import pytest
import trustme

from ringward.cluster.redis_server import RedisServer
from ringward.model.errors import Misconfigured, Unavailable
from tests.support.certificates import Files, issue
from tests.support.loopback import serving
from tests.support.processes import free_port
from tests.support.redis import redis_cluster, redis_server

PASSWORD = "hush-hush"


async def ping(server: RedisServer) -> bool:
    async with server.connected(5.0) as redis, server.request(5.0):
        return bool(await redis.set(server.key("ping"), "1"))


def test_all_parts_of_a_url_are_read() -> None:
    server = RedisServer.of("rediss://me%40here:a%3Ab@node-1.example:6380/3?cluster=staging&ca=/etc/ca.pem")
    assert (server.host, server.port, server.database) == ("node-1.example", 6380, 3)
    assert (server.user, server.password, server.is_encrypted) == ("me@here", "a:b", True)
    assert (server.cluster, server.ca) == ("staging", "/etc/ca.pem")


def test_a_host_is_enough() -> None:
    server = RedisServer.of("redis://cache")
    assert (server.host, server.port, server.database, server.cluster) == ("cache", 6379, 0, "ringward")
    assert not server.is_encrypted
    assert server.key("members") == "ringward:{ringward}:members"


@pytest.mark.parametrize(
    "url",
    [
        "redis://",
        "redis://:0",
        "redis://host:70000",
        "redis://host/db",
        "redis://host/1/2",
        "redis://host?db=3",
        "redis://host?ca=/etc/ca.pem",
        "rediss://host?ca=",
        "redis://host?cluster=a{b}",
        "redis://host?cluster=",
        "memcached://host",
    ],
)
def test_malformed_urls_are_rejected_without_leaking_the_password(url: str) -> None:
    with_password = url.replace("://", f"://me:{PASSWORD}@")
    with pytest.raises(Misconfigured) as refused:
        RedisServer.of(with_password)
    assert PASSWORD not in str(refused.value)


def test_str_and_repr_omit_secrets() -> None:
    server = RedisServer.of(f"redis://me:{PASSWORD}@host/0?cluster=x")
    assert PASSWORD not in f"{server} {server!r}"
    assert "host" in str(server)


async def test_wrong_password_error_omits_the_password() -> None:
    with redis_server("--requirepass", "another") as own:
        for user in (f":{PASSWORD}", f"nobody:{PASSWORD}"):
            with pytest.raises(Unavailable, match=f"127.0.0.1:{own.port}.*password") as refused:
                await ping(RedisServer.of(own.url(user=user)))
            assert PASSWORD not in str(refused.value)
        assert await ping(RedisServer.of(own.url(user=":another")))


async def test_a_password_echoed_by_the_server_is_not_leaked() -> None:
    async def repeat(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        said = await reader.read(1000)
        writer.write(b"-ERR unknown command " + said.replace(b"\r\n", b" ") + b"\r\n")

    async with serving(repeat) as port:
        with pytest.raises(Unavailable, match="unknown command") as refused:
            await ping(RedisServer.of(f"redis://:{PASSWORD}@127.0.0.1:{port}"))
    assert PASSWORD not in str(refused.value)


async def test_a_ca_replaces_those_of_the_system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files, port = Files(tmp_path), free_port()
    ours, others = trustme.CA(), trustme.CA()
    files.write(issue(ours))
    ours.cert_pem.write_to_path(str(tmp_path / "ours.pem"))
    others.cert_pem.write_to_path(str(tmp_path / "others.pem"))
    options = f"--tls-port {port} --tls-cert-file {files.cert} --tls-key-file {files.key} --tls-auth-clients no"
    with redis_server(*options.split(), "--tls-ca-cert-file", str(tmp_path / "ours.pem")):
        assert await ping(RedisServer.of(f"rediss://127.0.0.1:{port}?ca={tmp_path}/ours.pem"))
        with pytest.raises(Unavailable, match=r"(?i)certificate"):
            await ping(RedisServer.of(f"rediss://127.0.0.1:{port}?ca={tmp_path}/others.pem"))
        with pytest.raises(Unavailable, match=r"(?i)certificate"):
            await ping(RedisServer.of(f"rediss://127.0.0.1:{port}"))
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ours.pem"))
        assert await ping(RedisServer.of(f"rediss://127.0.0.1:{port}"))
        with pytest.raises(Unavailable, match=r"(?i)certificate"):
            await ping(RedisServer.of(f"rediss://127.0.0.1:{port}?ca={tmp_path}/others.pem"))


@pytest.mark.parametrize("name", ["missing", "empty"])
async def test_a_ca_that_cannot_be_read_is_refused(tmp_path: Path, name: str) -> None:
    (tmp_path / "empty").touch()
    with pytest.raises(Misconfigured, match=f"the CA in .*{name}"):
        await ping(RedisServer.of(f"rediss://127.0.0.1:{free_port()}?ca={tmp_path / name}"))


async def test_an_unresponsive_server_times_out() -> None:
    with redis_server() as own:
        server = RedisServer.of(own.url())
        async with server.connected(5.0) as redis:
            async with server.request(5.0):
                await redis.ping()
            with own.frozen(), pytest.raises(Unavailable, match=r"no answer within 0\.1 s"):
                async with server.request(0.1):
                    await redis.ping()
            async with server.request(5.0):
                assert await redis.ping()


async def test_a_connection_that_was_lost_is_opened_anew() -> None:
    with redis_server() as own:
        server = RedisServer.of(own.url())
        async with server.connected(5.0) as redis, server.request(5.0):
            await redis.ping()
            own.stop()
            own.start()
            assert await redis.ping()


# --- one node of a Redis Cluster, which has the keys or not ---


async def test_the_node_that_has_the_keys_is_verified_by_the_same_ca(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files, port = Files(tmp_path), free_port()
    ours, public = trustme.CA(), trustme.CA()
    files.write(issue(public))
    ours.cert_pem.write_to_path(tmp_path / "ours.pem")
    public.cert_pem.write_to_path(tmp_path / "public.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "public.pem"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ours.issue_cert("127.0.0.1").configure_cert(context)

    async def redirect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            while line := await reader.readline():
                if line.startswith(b"*"):  # a command begins
                    writer.write(f"-MOVED 1 127.0.0.1:{port}\r\n".encode())

    options = f"--tls-port {port} --tls-cert-file {files.cert} --tls-key-file {files.key} --tls-auth-clients no"
    with redis_server(*options.split()):
        async with await asyncio.start_server(redirect, "127.0.0.1", 0, ssl=context) as first:
            url = f"rediss://127.0.0.1:{first.sockets[0].getsockname()[1]}?ca={tmp_path}/ours.pem"
            with pytest.raises(Unavailable, match=f"{port}.*certificate verify failed"):
                await ping(RedisServer.of(url))


@pytest.mark.slow
async def test_keys_are_found_at_whichever_node_of_a_cluster_has_them() -> None:
    with redis_cluster() as (named, owner):
        server = RedisServer.of(named.url())
        async with server.connected(5.0) as redis:

            async def is_set(text: str) -> bool:
                async with server.request(5.0):
                    return bool(await redis.set(server.key("ping"), text))

            assert await is_set("1")
            assert owner.command("GET", server.key("ping")) == "1"

            with owner.frozen(), pytest.raises(Unavailable, match=r"no answer within 0\.1 s"):
                async with server.request(0.1):
                    await redis.get(server.key("ping"))
            assert await is_set("2")

            owner.stop()
            with pytest.raises(Unavailable, match=str(owner.port)):
                await is_set("3")
            slot = named.command("CLUSTER", "KEYSLOT", server.key("ping"))
            named.command("CLUSTER", "SETSLOT", slot, "NODE", named.command("CLUSTER", "MYID"))
            assert await is_set("4")
            assert named.command("GET", server.key("ping")) == "4"
