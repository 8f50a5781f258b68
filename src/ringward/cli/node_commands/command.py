"""Defines ``ClientCommand``, which gives a command the options for a connection to a node and connects it."""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, nullcontext
from pathlib import Path
from typing import Any

import click
import grpc
from click.core import ParameterSource

from ringward.cli.addresses import refuse_urls
from ringward.cli.ignored_options import given_flags, is_given, warn_of_dropped_values
from ringward.cli.node_commands.contexts import load_contexts
from ringward.cli.node_commands.target import read_variables, target_options
from ringward.cli.node_commands.transport_variables import TLS_OPTIONS, timeout_from_variable, tls_from_variables
from ringward.cli.progress import elapsed_shown
from ringward.cli.terminal import give_up, print_library_logs, warn
from ringward.config.sources import TARGET_VARIABLES, TOKEN_VARIABLE
from ringward.model.errors import InvalidRequest
from ringward.model.history import encode_reason
from ringward.text.value_forms import parse_duration
from ringward.tools.client.connection import (
    DEFAULT_ADDRESS,
    DEFAULT_TENANT,
    CallFailed,
    NodeAccess,
    NodeClient,
    connected,
)

FAILED = 2
"""The exit code of a command that got no answer; 1 may be an answer, such as "denied"."""

ALL_OR_NOTHING = "is either complete or has not happened"

_FILE = click.Path(path_type=Path, dir_okay=False)
_FLAGS_KEY = "ringward.connection_flags"


class ClientCommand(click.Command):
    """A command that calls a node.

    It adds the connection options, and connects before the callback runs. The callback gets none of these options, only
    the NodeClient as ``node``. If a call fails, the command prints the error and exits with FAILED.

    Args:
        takes_tenant: False for a command that is not about a single tenant, and so has no --tenant.
        writes: Whether the command takes --reason, and sends one new request id with all its calls.
        changes: Whether the command changes data; defaults to ``writes``. A string names the parameter that decides it,
            such as ``"repair"``. If a variable contradicts the context, such a command fails unless it has --dry-run,
            while the others only warn.
    """

    def __init__(
        self,
        *args: Any,
        takes_tenant: bool = True,
        writes: bool = False,
        changes: bool | str | None = None,
        **kwargs: Any,
    ) -> None:
        super().__init__(*args, **kwargs)
        self._writes = writes
        self._changes = writes if changes is None else changes
        if writes:
            explanation = "Why this is changed; recorded in the history."
            self.params.append(click.Option(["--reason"], default="", callback=_read_reason, help=explanation))
        self.params += [option for option in _options() if takes_tenant or option.name != "tenant"]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments, and warn of each value that is overridden or empty."""
        # Pass a copy: click consumes the list, and the warnings need it again.
        rest = super().parse_args(ctx, list(args))
        if not ctx.resilient_parsing:
            warn_of_dropped_values(ctx, args)
            # The parameters hold the content of a TLS file, so parse again for its name.
            typed, _, _ = self.make_parser(ctx).parse_args(list(args))
            ctx.meta[_FLAGS_KEY] = {name: typed[name] for name in _OPTION_NAMES if is_given(ctx, name)}
        return rest

    def invoke(self, ctx: click.Context) -> Any:
        """Resolve the connection options, connect to the node, and run the command."""
        print_library_logs()
        changes = ctx.params[self._changes] if isinstance(self._changes, str) else self._changes
        saved = target_options(
            context=ctx.params["context"],
            overridden=_overridden(ctx),
            changes=bool(changes) and not ctx.params.get("dry_run"),
            default_address=DEFAULT_ADDRESS,
        )
        flags = given_flags(ctx)
        _fill_options(ctx, {**saved, **tls_from_variables(saved, flags=flags), **timeout_from_variable(flags=flags)})
        given = {name: ctx.params.pop(name) for name in (*_OPTION_NAMES, "reason") if name in ctx.params}
        if self._writes:
            given["request_id"] = f"cli-{secrets.token_hex(8)}"
        try:
            with connected(_access_of(given)) as node:
                ctx.params["node"] = node
                return super().invoke(ctx)
        except CallFailed as error:
            give_up(str(error), code=FAILED)


def connection_flags() -> Mapping[str, str | bool]:
    """Return the connection options on the running command's line, as they were typed, by parameter name."""
    flags: Mapping[str, str | bool] = click.get_current_context().meta[_FLAGS_KEY]
    return flags


def flag_for_node(name: str) -> str:
    """Return the flag that takes the name of a second node: --context or --address."""
    return "--context" if ":" not in name or name in load_contexts().named else "--address"


@contextmanager
def connected_to(name: str, *, reason: str = "", request_id: str = "", tenant: str = "") -> Iterator[NodeClient]:
    """Connect to a second node, and yield its client.

    The flags and variables for the command's own node, such as its token, do not apply to this one.

    Args:
        name: A saved context, or ``HOST:PORT``.
        reason: Recorded in the history with each change.
        request_id: Sent with each call.
        tenant: Overrides the tenant of the saved context.
    """
    flag = flag_for_node(name)
    options = _options()
    # Keep RINGWARD_TOKEN from being sent to the second node.
    for option in options:
        option.envvar = None
    # Parse a made-up command line, so that defaults and callbacks apply as for the command's own node.
    context = click.Command(name, params=options).make_context(name, [flag, name])
    saved = load_contexts().options_of(name) if flag == "--context" else {}
    if tenant and saved.get("tenant", tenant) != tenant:
        warn(f"the tenant {saved['tenant']!r} of the context {name!r} is ignored: both nodes are called for {tenant!r}")
    _fill_options(context, {**saved, "tenant": tenant} if tenant else saved)
    with connected(_access_of({**context.params, "reason": reason, "request_id": request_id})) as node:
        yield node


def tenant_in_folder(node: NodeClient) -> str | None:
    """Return the tenant that --tenant selects from an export folder, or None for all tenants.

    A tenant from a variable, a context or the default never narrows a folder.
    """
    context = click.get_current_context()
    if is_given(context, "tenant"):
        return node.tenant
    if read_variables().get("tenant") == node.tenant:
        warn(f"this covers all tenants of the folder; {TARGET_VARIABLES['tenant']} does not choose one, --tenant does")
    return None


@contextmanager
def long_running(node: NodeClient, activity: str, *, if_cancelled: str) -> Iterator[NodeClient]:
    """Yield a client for calls that may take minutes, and show the elapsed time.

    The default --timeout does not apply to that client; a timeout that the user has set does.

    Args:
        activity: What the progress line says, such as ``deleting``.
        if_cancelled: The warning after Ctrl-C or a timeout; empty for none.
    """
    is_default = click.get_current_context().get_parameter_source("timeout") is ParameterSource.DEFAULT
    try:
        with elapsed_shown(activity):
            calling = closing(node.without_timeout()) if is_default else nullcontext(node)
            with calling as client:
                yield client
    except (KeyboardInterrupt, CallFailed) as error:
        if if_cancelled and (isinstance(error, KeyboardInterrupt) or error.code is grpc.StatusCode.DEADLINE_EXCEEDED):
            warn(f"cancelled; {if_cancelled}")
        raise


def read_file(_context: click.Context, _option: click.Parameter, file: Path | None) -> bytes | None:
    """Return the content of an option's file, or end the command if it is unreadable or empty."""
    try:
        content = file.read_bytes() if file else None
    except OSError as error:
        give_up(f"cannot read {file}: {(error.strerror or '').lower()}", code=FAILED)
    if content == b"":
        give_up(f"{file} is empty; expected a certificate or a key in PEM form", code=FAILED)
    return content


def read_duration(_context: click.Context, _option: click.Parameter, text: str) -> float:
    """Parse a duration option into seconds."""
    try:
        return parse_duration(text)
    except ValueError as error:
        raise click.BadParameter(f"{error}, got {text!r}") from error


def _read_reason(_context: click.Context, _option: click.Parameter, text: str) -> str:
    try:
        encode_reason(text)
    except InvalidRequest as error:
        raise click.BadParameter(str(error)) from error
    return text


def _overridden(context: click.Context) -> set[str]:
    """Return the keys of the variables that flags override, or that do not apply to the command.

    With --address, no context counts unless --context names one: a token goes only to the node it was saved for.
    """
    flags = given_flags(context)
    overridden = {"address", "context"} if "address" in flags else set()
    if "nodes" in flags:
        overridden.add("address")
    if "tenant" not in context.params or flags & {"tenant", "tenants", "all_tenants"}:
        overridden.add("tenant")
    return overridden


def _fill_options(context: click.Context, values: Mapping[str, str | bool]) -> None:
    """Give these values to the connection options that are still at their defaults."""
    for option in context.command.params:
        name = str(option.name)
        if name in values and context.get_parameter_source(name) is ParameterSource.DEFAULT:
            context.params[name] = option.process_value(context, values[name])
            # The value now counts as chosen by the user, for example when long_running looks at the timeout.
            context.set_parameter_source(name, ParameterSource.DEFAULT_MAP)


def _options() -> list[click.Parameter]:
    def file_option(name: str, explanation: str) -> click.Option:
        return click.Option([name], type=_FILE, callback=read_file, metavar="FILE", help=explanation)

    def text_option(name: str, explanation: str, **more: Any) -> click.Option:
        return click.Option([name], help=explanation, **{"default": "", **more})

    return [
        text_option("--context", "A saved connection; else $RINGWARD_CONTEXT, or the one in use.", metavar="NAME"),
        text_option(
            "--address",
            "gRPC port of a node; else $RINGWARD_ADDRESS, or that of the context.",
            default=DEFAULT_ADDRESS,
            show_default=True,
            metavar="HOST:PORT",
        ),
        text_option(
            "--tenant",
            "Whose data it is about; else $RINGWARD_TENANT, or that of the context.",
            default=DEFAULT_TENANT,
            show_default=True,
        ),
        text_option("--token", "Preshared key or OIDC token, if the node asks for one.", envvar=TOKEN_VARIABLE),
        click.Option(
            ["--tls"],
            is_flag=True,
            help="The node encrypts gRPC; else $RINGWARD_TLS. Every other --tls option says so, too.",
        ),
        file_option("--tls-ca", "CA that signed its certificate; else one this system trusts."),
        file_option("--tls-cert", "Certificate to show, for a node that asks for one."),
        file_option("--tls-key", "Key of that certificate."),
        text_option("--tls-name", "Whom its certificate is made out to, if not to HOST.", metavar="NAME"),
        text_option(
            "--timeout",
            "For each call, and for waiting while the node is busy. Deletions have a limit only if this is given.",
            default="30s",
            callback=read_duration,
            show_default=True,
            metavar="DURATION",
        ),
    ]


_OPTION_NAMES = ("context", "address", "tenant", "token", *TLS_OPTIONS, "timeout")


def _access_of(given: dict[str, Any]) -> NodeAccess:
    if not given["address"]:
        raise click.UsageError("the address is empty; give the node's gRPC port as HOST:PORT")
    refuse_urls(given["address"])
    if bool(given["tls_cert"]) != bool(given["tls_key"]):
        raise click.UsageError("--tls-cert and --tls-key go together, as do RINGWARD_TLS_CERT and RINGWARD_TLS_KEY")
    if not (given["token"].isascii() and given["token"].isprintable()):
        raise click.UsageError("the token has characters that no token has")
    return NodeAccess(
        address=given["address"],
        token=given["token"],
        tenant=given.get("tenant", DEFAULT_TENANT),
        is_encrypted=any(given[name] for name in TLS_OPTIONS),
        ca=given["tls_ca"],
        certificate=given["tls_cert"],
        key=given["tls_key"],
        server_name=given["tls_name"],
        timeout_s=given["timeout"],
        reason=given.get("reason", ""),
        request_id=given.get("request_id", ""),
    )
