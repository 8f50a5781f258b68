"""Connects a command to a node over gRPC: the options for it, the calls, and how their errors read."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypeVar

import click
import grpc
from click.core import ParameterSource
from google.protobuf.message import DecodeError, Message
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status
from grpc_health.v1 import health_pb2

from ringward.cli.client.contexts import load_contexts
from ringward.cli.terminal import give_up
from ringward.text.value_forms import parse_duration

FAILED = 2
"""The exit code of a command that got no answer; 1 may be an answer, such as "denied"."""

DEFAULT_ADDRESS = "localhost:3478"
DEFAULT_TENANT = "t1"
TOKEN_VARIABLE = "RINGWARD_TOKEN"  # noqa: S105 - a name; a token on the command line shows in the list of processes

_FILE = click.Path(path_type=Path, dir_okay=False)
_M = TypeVar("_M", bound=Message)


class CallFailed(Exception):
    """A call that a node refused or did not answer. The text is for people.

    reason: the name of the error, such as ``ENTITY_TYPE_NOT_FOUND``; empty if the node has not told one.
    """

    def __init__(self, text: str, code: grpc.StatusCode, reason: str = "") -> None:
        super().__init__(text)
        self.code = code
        self.reason = reason


@dataclass(frozen=True, slots=True)
class NodeAccess:
    """Where a node is, and what opens it.

    is_encrypted: use TLS, with the authorities of this system if ``ca`` is None. certificate, key: what to show to a
    node that asks for it. All three are in PEM form. server_name: whom the node's certificate is made out to, if not to
    the host. timeout_s: for each call that is no stream.
    """

    address: str = DEFAULT_ADDRESS
    token: str = ""
    tenant: str = DEFAULT_TENANT
    is_encrypted: bool = False
    ca: bytes | None = None
    certificate: bytes | None = None
    key: bytes | None = None
    server_name: str = ""
    timeout_s: float = 30.0


class NodeClient:
    """Calls methods of one node. tenant: the one that the command is about."""

    def __init__(self, channel: grpc.Channel, access: NodeAccess) -> None:
        self.access = access
        self.tenant = access.tenant
        self.address = access.address
        self._channel = channel
        self._timeout_s = access.timeout_s
        self._metadata = (("authorization", f"Bearer {access.token}"),) if access.token else ()

    def acting_for(self, token: str, tenant: str) -> NodeClient:
        """A client over the same connection that shows another token, and is about another tenant."""
        return NodeClient(self._channel, replace(self.access, token=token, tenant=tenant))

    def call(self, method: str, request: Message, response: type[_M]) -> _M:
        """The answer of a method such as ``/base.v1.Permission/Check``. Raises CallFailed."""
        ask: grpc.UnaryUnaryMultiCallable[Message, _M] = self._channel.unary_unary(
            method, request_serializer=_serialized, response_deserializer=response.FromString
        )
        try:
            return ask(request, timeout=self._timeout_s, metadata=self._metadata)
        except grpc.RpcError as error:
            raise self._failure(error) from error

    def stream(self, method: str, request: Message, response: type[_M]) -> Iterator[_M]:
        """The answers of a method that streams them; there is no time limit. Raises CallFailed, also between two."""
        ask: grpc.UnaryStreamMultiCallable[Message, _M] = self._channel.unary_stream(
            method, request_serializer=_serialized, response_deserializer=response.FromString
        )
        answers = ask(request, metadata=self._metadata)
        try:
            yield from answers
        except grpc.RpcError as error:
            raise self._failure(error) from error
        finally:
            answers.cancel()

    def is_ringward(self) -> bool:
        """True for Ringward, False for Permify, which reports any service as healthy. Raises CallFailed."""
        request = health_pb2.HealthCheckRequest(service="ringward.none")
        try:
            self.call("/grpc.health.v1.Health/Check", request, health_pb2.HealthCheckResponse)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.NOT_FOUND:
                raise
            return True
        return False

    def _failure(self, error: grpc.RpcError) -> CallFailed:
        code, text = error.code(), error.details() or ""
        if info := _error_info(error):
            return CallFailed(info.metadata["explanation"] or text, code, info.reason)
        match code:
            case grpc.StatusCode.UNAVAILABLE:
                text = f"{self.address} cannot be reached: {text}"
            case grpc.StatusCode.DEADLINE_EXCEEDED:
                text = f"{self.address} gave no answer within {self._timeout_s:g} s"
            case grpc.StatusCode.UNIMPLEMENTED:
                text = f"{self.address} does not have this call: {text or 'it runs another release'}"
        is_reason = text.startswith("ERROR_CODE_") and text.isidentifier()  # Permify sends the name alone
        return CallFailed(text or code.name, code, text if is_reason else "")


def channel_options(access: NodeAccess) -> Sequence[tuple[str, int | str]]:
    """The options of a gRPC channel to the node."""
    return [
        ("grpc.enable_http_proxy", 0),
        ("grpc.max_receive_message_length", -1),
        *([("grpc.ssl_target_name_override", access.server_name)] if access.server_name else []),
    ]


@contextmanager
def connected(access: NodeAccess) -> Iterator[NodeClient]:
    """A client while the context lasts. Nothing is sent before its first call."""
    options = channel_options(access)
    if access.is_encrypted:
        credentials = grpc.ssl_channel_credentials(access.ca, access.key, access.certificate)
        channel = grpc.secure_channel(access.address, credentials, options)
    else:
        channel = grpc.insecure_channel(access.address, options)
    with channel:
        yield NodeClient(channel, access)


@contextmanager
def connected_to(name: str) -> Iterator[NodeClient]:
    """A client of a second node while the context lasts. name: of a saved connection, or ``HOST:PORT``.

    What the command says of its own node, such as a token, does not count for this one.
    """
    is_saved = ":" not in name or name in load_contexts().named
    options = _options()
    for option in options:
        option.envvar = None
    words = ["--context" if is_saved else "--address", name]
    given = click.Command(name, params=options).make_context(name, words).params
    with connected(_access_of(given)) as node:
        yield node


class ClientCommand(click.Command):
    """A command with the options for a connection. Its callback gets ``node``, a NodeClient, in their place.

    takes_tenant: False for a command that is about no single tenant. If a call fails, the command ends with a line on
    the error stream and the exit code FAILED.
    """

    def __init__(self, *args: Any, takes_tenant: bool = True, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.params += [option for option in _options() if takes_tenant or option.name != "tenant"]

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command, connected."""
        given = {name: ctx.params.pop(name) for name in _OPTION_NAMES if name in ctx.params}
        try:
            with connected(_access_of(given)) as node:
                ctx.params["node"] = node
                return super().invoke(ctx)
        except CallFailed as error:
            give_up(str(error), code=FAILED)


def _use_context(context: click.Context, _option: click.Parameter, name: str) -> str:
    """Make the values of a saved context the defaults of the options.

    With an address and no name, no context counts: a token goes only to the node it was saved for.
    """
    if name or context.get_parameter_source("address") is not ParameterSource.COMMANDLINE:
        context.default_map = dict(load_contexts().options_of(name))
    return name


def read_file(_context: click.Context, _option: click.Parameter, file: Path | None) -> bytes | None:
    """The content of an option's file. Ends the command if it cannot be read."""
    try:
        return file.read_bytes() if file else None
    except OSError as error:
        give_up(f"cannot read {file}: {(error.strerror or '').lower()}", code=FAILED)


def _options() -> list[click.Parameter]:
    def file_option(name: str, explanation: str) -> click.Option:
        return click.Option([name], type=_FILE, callback=read_file, metavar="FILE", help=explanation)

    def text_option(name: str, explanation: str, **more: Any) -> click.Option:
        return click.Option([name], help=explanation, **{"default": "", **more})

    return [
        text_option(
            "--context",
            "A saved connection; else the one in use.",
            is_eager=True,
            callback=_use_context,
            metavar="NAME",
        ),
        text_option(
            "--address",
            "gRPC port of a node.",
            default=DEFAULT_ADDRESS,
            show_default=True,
            metavar="HOST:PORT",
            is_eager=True,
        ),
        text_option("--tenant", "Whose data it is about.", default=DEFAULT_TENANT, show_default=True),
        text_option("--token", "Preshared key or OIDC token, if the node asks for one.", envvar=TOKEN_VARIABLE),
        click.Option(["--tls"], is_flag=True, help="The node encrypts gRPC. Every other --tls option says so, too."),
        file_option("--tls-ca", "CA that signed its certificate; else one this system trusts."),
        file_option("--tls-cert", "Certificate to show, for a node that asks for one."),
        file_option("--tls-key", "Key of that certificate."),
        text_option("--tls-name", "Whom its certificate is made out to, if not to HOST.", metavar="NAME"),
        text_option(
            "--timeout", "For each call.", default="30s", callback=read_duration, show_default=True, metavar="DURATION"
        ),
    ]


_OPTION_NAMES = ("context", "address", "tenant", "token", "tls", "tls_ca", "tls_cert", "tls_key", "tls_name", "timeout")


def _access_of(given: dict[str, Any]) -> NodeAccess:
    if bool(given["tls_cert"]) != bool(given["tls_key"]):
        raise click.UsageError("--tls-cert and --tls-key go together")
    if not (given["token"].isascii() and given["token"].isprintable()):
        raise click.UsageError("the token has characters that no token has")
    return NodeAccess(
        address=given["address"],
        token=given["token"],
        tenant=given.get("tenant", DEFAULT_TENANT),
        is_encrypted=any(given[name] for name in _OPTION_NAMES if name.startswith("tls")),
        ca=given["tls_ca"],
        certificate=given["tls_cert"],
        key=given["tls_key"],
        server_name=given["tls_name"],
        timeout_s=given["timeout"],
    )


def read_duration(_context: click.Context, _option: click.Parameter, text: str) -> float:
    """The seconds in an option's text."""
    try:
        return parse_duration(text)
    except ValueError as error:
        raise click.BadParameter(f"{error}, got {text!r}") from error


def _serialized(message: Message) -> bytes:
    return message.SerializeToString()


def _error_info(error: grpc.RpcError) -> ErrorInfo | None:
    """What a Ringward node says of an error beside its status."""
    metadata: dict[str, bytes] = dict(error.trailing_metadata() or ())  # type: ignore[arg-type]  # pairs, untyped
    info = ErrorInfo()
    try:
        details = Status.FromString(metadata.get("grpc-status-details-bin", b"")).details
        return info if any(packed.Unpack(info) for packed in details) else None
    except DecodeError:
        return None
