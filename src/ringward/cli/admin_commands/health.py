"""``ringward health``: checks whether a node accepts requests.

Containers run it every few seconds. To start fast, it imports neither the node, nor protobuf, nor rich.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn

import click
import grpc

from ringward.cli.addresses import refuse_urls
from ringward.cli.ignored_options import given_flags, warn_of_ignored
from ringward.cli.node_commands.output import format_options
from ringward.cli.node_commands.target import target_options
from ringward.cli.node_commands.transport_variables import timeout_from_variable, tls_from_variables, warn_of_unused_tls
from ringward.config.default_file import choose_file
from ringward.config.setting import Value
from ringward.config.settings_table import SETTINGS_BY_KEY
from ringward.config.sources import from_environment, from_file
from ringward.text.encoding import decode_text
from ringward.text.value_forms import parse_duration
from ringward.transport.addresses import is_every_interface

NOT_SERVING = 1
UNKNOWN = 2  # the exit code if no node was reached or its address is not known

_USUAL_ADDRESS = f"localhost:{SETTINGS_BY_KEY['server.grpc.port'].default}"  # the client's constant would load protobuf
_CHECK = "/grpc.health.v1.Health/Check"
# Serialized HealthCheckResponse messages, which are too small to be worth importing protobuf.
_STATES = {b"\x08\x01": "serving", b"\x08\x02": "not serving"}
# The names that other commands have for these options.
_OPTION_OF = {"ca": "tls_ca", "cert": "tls_cert", "key": "tls_key", "server_name": "tls_name"}

_EPILOG = """\b
Examples:
  ringward health                              the node on this machine, where its settings say that it listens
  ringward health --address 10.0.0.1:3478
  ringward health --address ringward.example.com:443 --tls --output json

Without --address or --config, the node is the one that --context, RINGWARD_ADDRESS or RINGWARD_CONTEXT names; the
context in use does not count. Else, and always with `--address=`, it is the one on this machine. That is found by its
RINGWARD_… settings and its configuration file; one that was given its port by a flag is not.

Exit code: 0 it takes requests, 1 it does not, 2 it was not reached."""


@dataclass(frozen=True, slots=True)
class _HealthTarget:
    """The node to ask.

    Attributes:
        credentials: None for an unencrypted connection.
        server_name: The name expected in the node's certificate; empty for the host of the address.
    """

    address: str
    credentials: grpc.ChannelCredentials | None = None
    server_name: str = ""


@dataclass(frozen=True, slots=True)
class _TlsOptions:
    """The options for TLS."""

    tls: bool
    ca: Path | None
    cert: Path | None
    key: Path | None
    server_name: str

    def completed(self, saved: Mapping[str, str | bool]) -> _TlsOptions:
        """Return these options, with the missing ones taken from a saved context."""

        def file(name: str) -> Path | None:
            return Path(str(saved[name])) if name in saved else None

        return _TlsOptions(
            self.tls or click.BOOL(saved.get("tls", False)),
            self.ca or file("tls_ca"),
            self.cert or file("tls_cert"),
            self.key or file("tls_key"),
            self.server_name or str(saved.get("tls_name", "")),
        )

    def client_key_and_cert(self) -> tuple[bytes | None, bytes | None]:
        """Return the client's key and certificate, or two Nones if it has none."""
        return (_read(self.key), _read(self.cert)) if self.key and self.cert else (None, None)


def _seconds(_context: click.Context, _option: click.Parameter, text: str) -> float:
    """Parse a duration option into seconds."""
    try:
        return parse_duration(text)
    except ValueError as error:
        raise click.BadParameter(f"{error}, got {text!r}") from error


_FILE = click.Path(path_type=Path)


@click.command(epilog=_EPILOG, short_help="Check whether a node is ready.")
@click.option("--context", default="", metavar="NAME", help="A saved connection; else $RINGWARD_CONTEXT.")
@click.option("--address", metavar="HOST:PORT", help="gRPC port of a node; else $RINGWARD_ADDRESS, or the one here.")
@click.option("--tls", is_flag=True, help="The node at --address encrypts gRPC.")
@click.option(
    "--ca", "--tls-ca", type=_FILE, metavar="FILE", help="CA of its certificate; else one this system trusts."
)
@click.option("--cert", "--tls-cert", type=_FILE, metavar="FILE", help="Certificate to show, if the node asks for one.")
@click.option("--key", "--tls-key", type=_FILE, metavar="FILE", help="Key of that certificate.")
@click.option("--server-name", "--tls-name", default="", metavar="NAME", help="Name in its certificate, if not HOST.")
@click.option(
    "--timeout", callback=_seconds, default="3s", metavar="DURATION", help="How long it may take. [default: 3s]"
)
@format_options(["text", "json"], "A line for people, or JSON.")
@click.option(
    "-c",
    "--config",
    type=_FILE,
    metavar="FILE",
    help="The node's configuration file; else ./config/config.yaml or .yml.",
)
def health(context: str, address: str | None, timeout: float, output: str, config: Path | None, **given: Any) -> None:
    """Ask a node over gRPC whether it takes requests, and say so in one line."""
    # The variables to ignore: always RINGWARD_TENANT, and those that name a node if --address or --config does.
    overridden = ("tenant", "address", "context") if address is not None or config else ("tenant",)
    # A container's health check passes `--address=` or --config. It must reach the local node, whatever the variables
    # for client commands say.
    is_local_by_flag = address == "" or bool(config and not address and not context)
    saved = target_options(
        context=context, overridden=overridden, changes=False, default_address=_USUAL_ADDRESS, uses_current=False
    )
    if address is None:
        # If the context of RINGWARD_CONTEXT has no address, ask the local node: a container may set that variable and
        # serve on another port than the usual one.
        address = str(saved.get("address", _USUAL_ADDRESS if context else ""))
    refuse_urls(address or "")
    flags = {_OPTION_OF.get(name, name) for name in given_flags(click.get_current_context())}
    # Without an address the target is the local node, whose own settings decide on TLS.
    if address:
        saved = {**saved, **tls_from_variables(saved, flags=flags)}
        warn_of_ignored("config", reason="with an address or a context")
    elif not is_local_by_flag:
        warn_of_unused_tls("no address is given, and the settings of the node here decide")
    if not is_local_by_flag:
        from_variable = timeout_from_variable(flags=flags)
        if from_variable:
            timeout = parse_duration(from_variable["timeout"])
    tls = _TlsOptions(**given).completed(saved)
    if bool(tls.cert) != bool(tls.key):
        raise click.UsageError("--cert and --key go together")
    if not address and (tls.tls or tls.ca or tls.server_name):
        raise click.UsageError("--tls, --ca and --server-name go with --address; of the node here its settings tell")
    target = _target_at(address, tls) if address else _own_target(config, tls)
    state = _state_of(target, timeout)
    if output == "json":
        click.echo(json.dumps({"address": target.address, "state": state}))
    else:
        click.echo(f"{target.address} {state}")
    raise click.exceptions.Exit(0 if state == "serving" else NOT_SERVING)


def _state_of(target: _HealthTarget, timeout_s: float) -> str:
    """Return the node's health state, or exit if the node does not answer."""
    options: list[tuple[str, int | str]] = [("grpc.enable_http_proxy", 0)]
    if target.server_name:
        options.append(("grpc.ssl_target_name_override", target.server_name))
    elif listed := re.match(r"ipv[46]:/*([^,]+),", target.address):
        # For a list such as ipv4:10.0.0.1:3478,10.0.0.2:3478, the first address is the authority. This repeats
        # ``channel_options`` of the client, since importing that would load protobuf.
        options.append(("grpc.default_authority", listed[1]))
    if target.credentials is None:
        channel = grpc.insecure_channel(target.address, options)
    else:
        channel = grpc.secure_channel(target.address, target.credentials, options)
    with channel:
        try:
            check: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(_CHECK)
            answer = check(b"", timeout=timeout_s)
        except grpc.RpcError as error:
            _give_up(f"{target.address} gives no answer: {error.details()}")
    return _STATES.get(answer, "unknown")


def _target_at(address: str, tls: _TlsOptions) -> _HealthTarget:
    """Return the target for an address, encrypted if any TLS option is given."""
    if not (tls.tls or tls.ca or tls.cert or tls.server_name):
        return _HealthTarget(address)
    credentials = grpc.ssl_channel_credentials(_read(tls.ca) if tls.ca else None, *tls.client_key_and_cert())
    return _HealthTarget(address, credentials, tls.server_name)


def _own_target(config: Path | None, tls: _TlsOptions) -> _HealthTarget:
    """Return the target for the local node according to its settings, trusting only its own certificate."""
    settings = _Settings(config)
    host = str(settings["server.host"] or settings["server.default_host"])
    address = f"{'localhost' if is_every_interface(host) else host}:{settings['server.grpc.port']}"
    if settings["server.grpc.tls.enabled"] is not True:
        return _HealthTarget(address)
    if not settings["server.grpc.tls.cert"]:
        _give_up("server.grpc.tls.cert: must be given, since server.grpc.tls.enabled is true")
    cert = _read(Path(str(settings["server.grpc.tls.cert"])).expanduser())
    return _HealthTarget(address, grpc.ssl_channel_credentials(cert, *tls.client_key_and_cert()), _name_in(cert))


class _Settings:
    """Looks up single settings in the environment, the file and the defaults, without validating the others."""

    def __init__(self, config: Path | None) -> None:
        file, problems, warnings = choose_file(config)
        if problems:
            _give_up(*problems)
        for warning in warnings:
            click.echo(f"warning: {warning}", err=True)
        self._readings = [from_environment(os.environ), *([from_file(file)] if file else [])]
        if config and not config.is_file():
            _give_up(*self._readings[-1].problems)

    def __getitem__(self, key: str) -> Value:
        setting = SETTINGS_BY_KEY[key]
        for reading in self._readings:
            if given := reading.given.get(key):
                try:
                    return setting.parse(given.text)
                except ValueError as error:
                    _give_up(f"{given.place}: {key}: {error}, got {given.text!r}")
        return setting.default_value


def _name_in(cert: bytes) -> str:
    """Return the first subject alternative name of a certificate."""
    from cryptography import x509  # noqa: PLC0415 - takes as long to load as grpc

    try:
        names = x509.load_pem_x509_certificate(cert).extensions.get_extension_for_class(x509.SubjectAlternativeName)
        return str(next(iter(names.value)).value)
    except (ValueError, x509.ExtensionNotFound, StopIteration) as error:
        _give_up(f"the node's certificate is of no use: {error}")


def _read(file: Path) -> bytes:
    try:
        content = decode_text(file.read_bytes()).encode()
    except OSError as error:
        _give_up(f"cannot read {file}: {(error.strerror or '').lower()}")
    except ValueError as error:
        _give_up(f"cannot read {file}: {error}")
    if not content:  # given an empty CA, gRPC would trust the system's
        _give_up(f"{file} is empty; expected a certificate or a key in PEM form")
    return content


def _give_up(*problems: str) -> NoReturn:
    for problem in problems:
        click.echo(f"error: {problem}", err=True)
    raise click.exceptions.Exit(UNKNOWN)
