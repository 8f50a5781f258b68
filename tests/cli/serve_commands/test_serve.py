"""``ringward serve`` as a process: startup output, shutdown and one-line errors."""

from __future__ import annotations

import json
import signal
import socket
import urllib.request
from itertools import product
from pathlib import Path

import pytest
import trustme

from ringward.cli.serve_commands.serve import reachable
from tests.support.certificates import Files, issue
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_ports
from tests.support.programs import REAL_START, finished, read_until, started


@pytest.mark.slow
@pytest.mark.native
def test_prints_its_addresses_and_stops_on_sigterm(tmp_path: Path) -> None:
    with started(
        "serve", "--grpc-port=0", "--http-port=0", "--server-host=127.0.0.1", home=tmp_path, code=REAL_START
    ) as process:
        read_until(process, "ringward ")
        address = read_until(process, "gRPC").split()[1]
        data = read_until(process, "data").split()[1]
        url = read_until(process, "HTTP").split()[1]
        assert read_until(process, "  transport").split() == ["transport", "native"]
        assert "grpcurl -plaintext" in read_until(process, "try")
        with socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2])), timeout=PATIENCE_S):
            pass
        with urllib.request.urlopen(f"{url.removesuffix('/v1')}/healthz", timeout=PATIENCE_S) as health:
            assert json.load(health) == {"status": "SERVING"}
        process.send_signal(signal.SIGTERM)
        _, stderr = process.communicate(timeout=PATIENCE_S)

    assert process.returncode == 0
    assert data == f"{tmp_path}/.local/share/ringward/ringward.db"
    assert Path(data).exists()
    assert "Traceback" not in stderr


def test_with_json_each_line_is_an_event(tmp_path: Path) -> None:
    arguments = ["--grpc-port=0", "--http-port=0", "--database-engine=memory", "--log-output=json", "--account-id=me"]
    with started("serve", *arguments, "--server-host=::", home=tmp_path) as process:
        warning = json.loads(read_until(process, "account_id", from_stderr=True))
        openness = json.loads(read_until(process, "no authentication", from_stderr=True))
        event = json.loads(read_until(process, "node started", from_stderr=True))
        process.send_signal(signal.SIGINT)
        stdout, _ = process.communicate(timeout=PATIENCE_S)

    assert process.returncode == 0
    assert warning["level"] == openness["level"] == "warning"
    assert event["http"].startswith("http://")
    assert int(event["grpc"].rpartition(":")[2]) > 0
    assert stdout == ""


def test_prints_tls_and_authentication(tmp_path: Path) -> None:
    files = Files(tmp_path)
    files.write(issue(trustme.CA()))
    arguments = ["--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1", "--database-engine=memory"]
    arguments += ["--authn-enabled", "--authn-method=preshared", "--authn-preshared-keys=open-sesame-hush-hush"]
    arguments += ["--grpc-tls-enabled", f"--grpc-tls-cert-path={files.cert}", f"--grpc-tls-key-path={files.key}"]
    with started("serve", *arguments, home=tmp_path) as process:
        assert "(encrypted, callers show a token)" in read_until(process, "gRPC")
        assert "grpcurl -cacert ca.pem -H 'authorization: Bearer TOKEN'" in read_until(process, "try")
        process.send_signal(signal.SIGTERM)
        stdout, stderr = process.communicate(timeout=PATIENCE_S)

    assert process.returncode == 0
    assert "hush" not in stdout + stderr


def test_a_certificate_that_cannot_be_used_is_one_line_and_exit_code_1(tmp_path: Path) -> None:
    arguments = ["--grpc-port=0", "--database-engine=memory", "--grpc-tls-enabled"]
    result = finished("serve", *arguments, "--grpc-tls-cert-path=no.pem", "--grpc-tls-key-path=no.key", home=tmp_path)

    assert result.returncode == 1
    assert result.stderr == "error: cannot read no.pem: no such file or directory\n"


def test_a_taken_port_is_one_line_and_exit_code_1(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        arguments = [f"--grpc-port={port}", "--http-port=0", "--server-host=127.0.0.1", "--database-engine=memory"]
        result = finished("serve", *arguments, home=tmp_path)

    assert result.returncode == 1
    assert str(port) in result.stderr
    assert result.stderr.count("error: ") == 1
    assert "Traceback" not in result.stderr


def test_invalid_data_folder_is_one_line_and_exit_code_1(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("", encoding="utf-8")
    result = finished("serve", "--grpc-port=0", f"--database-uri={tmp_path}/file/x.db", home=tmp_path)

    assert result.returncode == 1
    assert result.stderr.count("error: ") == 1
    assert "Traceback" not in result.stderr


def test_all_configuration_errors_are_reported_before_the_start(tmp_path: Path) -> None:
    result = finished("serve", "--authn-enabled", "--grpc-port=x", home=tmp_path)

    assert result.returncode == 1
    assert "authn.preshared.keys: at least one key must be given" in result.stderr
    assert "server.grpc.port: expected a port" in result.stderr
    assert result.stdout == ""
    assert not list(tmp_path.iterdir())


def test_a_node_on_every_interface_is_reachable_at_localhost() -> None:
    assert reachable("0.0.0.0:1") == reachable("[::]:1") == "localhost:1"
    assert reachable("10.0.0.1:1") == "10.0.0.1:1"


@pytest.mark.slow
def test_prints_metrics_and_profiler_addresses(tmp_path: Path) -> None:
    arguments = ["--grpc-port=0", "--http-port=0", "--server-host=127.0.0.1", "--database-engine=memory"]
    arguments += ["--metrics-enabled", "--metrics-port=0", "--profiler-enabled", "--profiler-port=0"]
    with started("serve", *arguments, home=tmp_path) as process:
        metrics = read_until(process, "metrics").split()[1]
        profiles = read_until(process, "profiles").split()[1]
        for url in (metrics, f"{metrics.removesuffix('/metrics')}/readyz", profiles):
            with urllib.request.urlopen(url, timeout=PATIENCE_S) as answer:
                assert answer.status == 200


def test_metrics_port_in_use_is_reported_in_one_line(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        arguments = ["--grpc-port=0", "--http-port=0", "--server-host=127.0.0.1", "--database-engine=memory"]
        result = finished("serve", *arguments, "--metrics-enabled", f"--metrics-port={port}", home=tmp_path)
    assert result.returncode == 1
    assert f"metrics.port: cannot listen on 127.0.0.1:{port}: address already in use" in result.stderr
    assert "Traceback" not in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    "option", ["--authn-preshared-keys=a-key-of-some-length", "--server-host=::", "--server-host=::0"]
)
def test_every_port_of_a_node_on_every_interface_takes_ipv4_and_ipv6(tmp_path: Path, option: str) -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this machine has no IPv6")
    ports = dict(zip(("grpc", "http", "metrics"), free_ports(3), strict=True))
    arguments = [f"--{name}-port={port}" for name, port in ports.items()]
    arguments += [option, "--database-engine=memory", "--metrics-enabled"]
    with started("serve", *arguments, home=tmp_path) as process:
        read_until(process, "metrics")
        for address in product(("127.0.0.1", "::1"), ports.values()):
            socket.create_connection(address, timeout=PATIENCE_S).close()


@pytest.mark.slow
@pytest.mark.parametrize(("options", "reachable_ports"), [((), []), (("--metrics-host=::",), ["metrics"])])
def test_a_node_without_authentication_listens_on_one_address_only(tmp_path: Path, options, reachable_ports) -> None:
    ports = dict(zip(("grpc", "http", "metrics"), free_ports(3), strict=True))
    arguments = [f"--{name}-port={port}" for name, port in ports.items()]

    def open_ports(host: str) -> list[str]:
        found = []
        for name, port in ports.items():
            with socket.socket() as probe:
                found += [] if probe.connect_ex((host, port)) else [name]
        return found

    with started("serve", *arguments, "--database-engine=memory", "--metrics-enabled", *options, home=tmp_path) as node:
        read_until(node, "metrics")
        assert open_ports("127.0.0.1") == list(ports)
        assert open_ports("127.0.0.2") == reachable_ports
        read_until(node, "to serve others, set authn.keys_file or server.host", from_stderr=True)
