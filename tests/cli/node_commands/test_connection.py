"""Commands connect to real nodes by address, token and certificate, and report failures."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator

import click
import pytest
import trustme
from click.testing import CliRunner, Result

from ringward.cli.node_commands.command import FAILED, ClientCommand
from ringward.proto.base.v1 import service_pb2
from ringward.tools.client.connection import NodeClient
from tests.support.certificates import Files
from tests.support.processes import free_ports
from tests.support.programs import node

KEY = "open-sesame-hush-hush"


@click.command(cls=ClientCommand)
@click.argument("schema")
def write_schema(schema: str, node: NodeClient) -> None:
    """A command as others are: one call, whose answer it prints."""
    request = service_pb2.SchemaWriteRequest(tenant_id=node.tenant, schema=schema)
    click.echo(node.call("/base.v1.Schema/Write", request, service_pb2.SchemaWriteResponse).schema_version)


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    found = Files(tmp_path_factory.mktemp("certificates"))
    ca = trustme.CA()
    found.write(ca.issue_cert("node.example.com"))
    ca.cert_pem.write_to_path(str(found.client_ca))
    return found


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory, files: Files) -> Iterator[str]:
    """Of a node that encrypts and asks for a key."""
    encryption = ("--grpc-tls-enabled", f"--grpc-tls-cert-path={files.cert}", f"--grpc-tls-key-path={files.key}")
    keys = ("--authn-enabled", "--authn-method=preshared", f"--authn-preshared-keys={KEY}")
    with node(tmp_path_factory.mktemp("node"), *encryption, *keys) as (_, found):
        yield found


def run(*arguments: str, **variables: str) -> Result:
    return CliRunner().invoke(write_schema, arguments, env=variables)


@pytest.mark.extended
def test_a_call_is_answered(address: str, files: Files) -> None:
    tls = ("--tls-ca", str(files.client_ca), "--tls-name", "node.example.com")
    for result in (
        run("entity user {}", "--address", address, *tls, "--token", KEY),
        run("entity user {}", "--address", address, *tls, RINGWARD_TOKEN=KEY),
    ):
        assert result.exit_code == 0, result.output
        assert re.fullmatch(r"[0-9a-z]{20}\n", result.output)


@pytest.mark.extended
def test_rejected_call_prints_one_line_with_its_explanation(address: str, files: Files) -> None:
    tls = ("--tls-ca", str(files.client_ca), "--tls-name", "node.example.com")
    result = run("entity user {}", "--address", address, *tls, "--token", "guess")
    assert result.exit_code == FAILED
    assert result.output == "error: the bearer token is none of the node's keys\n"


def test_unreachable_node_is_named_in_the_error() -> None:
    (port,) = free_ports(1)
    result = run("entity user {}", "--address", f"127.0.0.1:{port}")
    assert result.exit_code == FAILED
    assert result.output.startswith(f"error: 127.0.0.1:{port} cannot be reached: ")


def test_invalid_options_are_rejected(files: Files) -> None:
    assert "--tls-cert and --tls-key go together" in run("x", "--tls-cert", str(files.cert)).output
    assert "cannot read nowhere.pem: no such file" in run("x", "--tls-ca", "nowhere.pem").output
    assert "characters that no token has" in run("x", "--token", f"a{os.linesep}b").output
    assert "expected a duration" in run("x", "--timeout", "soon").output
