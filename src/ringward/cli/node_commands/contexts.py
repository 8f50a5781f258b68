"""``ringward context``: saves connection options under names, in one file."""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import click
import yaml

from ringward.cli.addresses import url_error_message
from ringward.cli.node_commands.output import output_option, print_each
from ringward.cli.terminal import give_up, say, warn
from ringward.config.sources import TARGET_VARIABLES
from ringward.model.errors import InvalidRequest
from ringward.model.suggestions import closest_name, suggestion
from ringward.text.encoding import decode_text
from ringward.text.limits import read_limited
from ringward.text.located_yaml import YamlMap, YamlNode, YamlScalar, plain, read_yaml

UNUSABLE = 2  # the exit code if a context, the contexts file or a variable cannot be used

_TEXTS = ("address", "tenant", "token", "tls-ca", "tls-cert", "tls-key", "tls-name")
_FILES = ("tls-ca", "tls-cert", "tls-key")
_KNOWN = (*_TEXTS, "tls")
_SECTIONS = ("current-context", "contexts")

_EPILOG = """\b
Examples:
  ringward context set prod --address ringward.example.com:443 --tls --tenant acme --token -
  ringward context use prod
  ringward context list
  ringward check document:plan#view@user:ann --context staging

Options of a command win over the context. With --address and no --context, no context counts, so that a token goes only
where it belongs. RINGWARD_CONTEXT selects a context for one shell.

The file is $XDG_CONFIG_HOME/ringward/contexts.yaml, else ~/.config/ringward/contexts.yaml."""


@dataclass(slots=True)
class SavedContexts:
    """The content of the contexts file.

    Attributes:
        named: The connection options of each context, by its name.
        current: The name of the context in use; empty if there is none.
    """

    named: dict[str, dict[str, str | bool]] = field(default_factory=dict)
    current: str = ""

    def options_of(self, name: str, *, source: str = "") -> Mapping[str, str | bool]:
        """Return a context's options by parameter name, or end the command if the context does not exist.

        Args:
            name: The context; empty for the one in use.
            source: Where the name comes from, for the error message.
        """
        name = name or self.current
        if name and name not in self.named:
            near = closest_name(name, self.named)
            problem = f"there is no context {name!r}{f'; did you mean {near!r}?' if near else ''}"
            give_up(f"{source}: {problem}" if source else problem, code=UNUSABLE)
        return {key.replace("-", "_"): value for key, value in self.named.get(name, {}).items()}


def contexts_file(environment: Mapping[str, str] = os.environ) -> Path:
    """Return the path of the contexts file, following the XDG Base Directory Specification."""
    config_home = environment.get("XDG_CONFIG_HOME", "")
    if not config_home.startswith("/"):  # the specification asks to ignore relative folders
        config_home = f"{environment.get('HOME') or Path.home()}/.config"
    return Path(config_home) / "ringward" / "contexts.yaml"


def load_contexts() -> SavedContexts:
    """Return the saved contexts, or end the command if their file is invalid; a missing file counts as empty."""
    file = contexts_file()
    try:
        sections = _entries(read_yaml(decode_text(read_limited(file)), name=str(file)))
        for key in sections:
            if key not in _SECTIONS:
                warn(f"{file}: {key}: unknown key, which is ignored{suggestion(key, _SECTIONS)}")
        named = {name: _options(_entries(options)) for name, options in _entries(sections.get("contexts")).items()}
        return SavedContexts(named, _text(sections.get("current-context")))
    except FileNotFoundError:
        return SavedContexts()
    except OSError as error:
        give_up(f"cannot read {file}: {error.strerror}", code=UNUSABLE)
    except InvalidRequest as error:
        give_up(str(error), code=UNUSABLE)
    except ValueError as error:
        give_up(f"{file}: {error}", code=UNUSABLE)


def _entries(node: YamlNode | None) -> Mapping[str, YamlNode]:
    if isinstance(node, YamlMap):
        return node.entries
    if node is not None and plain(node):
        raise ValueError(f"line {node.line}: expected a section with keys, as `ringward context set` writes")
    return {}


def _text(node: YamlNode | None) -> str:
    """Return a scalar as it is written, since YAML would read the tenant 007 as 7."""
    if node is None:
        return ""
    if not isinstance(node, YamlScalar):
        raise ValueError(f"line {node.line}: expected a single value")  # noqa: TRY004 - the file is wrong, not the caller
    return "" if node.value is None else node.text


def _options(given: Mapping[str, YamlNode]) -> dict[str, str | bool]:
    if unknown := [key for key in given if key not in _KNOWN]:
        raise ValueError(f"unknown key {unknown[0]!r}; there are {', '.join(_KNOWN)}")
    options: dict[str, str | bool] = {key: _text(node) for key, node in given.items()}
    if "tls" in options:
        with suppress(click.BadParameter):  # a command that uses this context refuses the value
            options["tls"] = click.BOOL(options["tls"])
    return options


def save_contexts(contexts: SavedContexts) -> None:
    """Replace the file atomically, readable only by its owner since it may hold tokens."""
    file = contexts_file()
    content = {"current-context": contexts.current, "contexts": contexts.named}
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile("w", dir=file.parent, delete=False, encoding="utf-8") as written:
            yaml.safe_dump(content, written, sort_keys=False, allow_unicode=True)
        Path(written.name).replace(file)
    except OSError as error:
        give_up(f"cannot write {file}: {(error.strerror or '').lower()}", code=UNUSABLE)


@click.group(epilog=_EPILOG, short_help="Save connections under names.")
def context() -> None:
    """Keep addresses, tenants and tokens of nodes under names, for all commands that call a node."""


@context.command("set", short_help="Add a context, or change it.")
@click.argument("name")
@click.option("--address", metavar="HOST:PORT", help="gRPC port of a node.")
@click.option("--tenant", help="Whose data it is about.")
@click.option("--token", help="Preshared key or OIDC token; `-` asks for it, or reads it from standard input.")
@click.option("--tls/--no-tls", default=None, help="The node encrypts gRPC.")
@click.option("--tls-ca", metavar="FILE", help="CA that signed its certificate; else one this system trusts.")
@click.option("--tls-cert", metavar="FILE", help="Certificate to show, for a node that asks for one.")
@click.option("--tls-key", metavar="FILE", help="Key of that certificate.")
@click.option("--tls-name", metavar="NAME", help="Whom its certificate is made out to, if not to HOST.")
def set_context(name: str, **given: Any) -> None:
    """Add a context, or change what is given of it; an empty value removes what was there.

    The first context is in use at once.

    Exit code: 0 on success, 2 on error.
    """
    if fault := url_error_message(given["address"] or ""):
        warn(f"--address: {fault}")
    if given["token"] == "-":  # noqa: S105 - asks for one
        given["token"] = _ask_for_token()
    contexts = load_contexts()
    options = contexts.named.setdefault(name, {})
    for parameter, value in given.items():
        key = parameter.replace("_", "-")
        # None is an option that was not given, and keeps the saved value. Paths are stored absolute, since the context
        # is used from any folder.
        if value:
            options[key] = str(Path(value).expanduser().absolute()) if key in _FILES else value
        elif value is not None:
            options.pop(key, None)
    # Each other --tls option turns encryption on too.
    others = [key for key in options if key.startswith("tls-")]
    if given["tls"] is False and others:
        warn(f"--no-tls is ignored while the context has {', '.join(others)}; an empty value removes each")
    contexts.current = contexts.current or name
    save_contexts(contexts)
    say(f"saved {name}{', which is in use' if contexts.current == name else ''}")


@context.command(short_help="Choose the context that commands use.")
@click.argument("name")
def use(name: str) -> None:
    """Choose the context that commands use when they are given none.

    Exit code: 0 on success, 2 on error.
    """
    contexts = load_contexts()
    contexts.options_of(name)  # ends the command for an unknown name
    contexts.current = name
    save_contexts(contexts)
    say(f"{name} is in use")
    selected = os.environ.get(TARGET_VARIABLES["context"], "").strip()
    if selected not in ("", name):
        warn(f"{TARGET_VARIABLES['context']} is set, so commands in this shell use {selected!r}")


@context.command("list", short_help="List the contexts.")
@output_option
def list_contexts(output: str) -> None:
    """List the contexts, without their tokens; a star marks the one in use.

    Exit code: 0 on success, 2 on error.
    """
    contexts = load_contexts()
    print_each(
        contexts.named,
        text=lambda name: f"{'*' if name == contexts.current else ' '} {name}  {_line(contexts.named[name])}",
        value=lambda name: {"name": name, "current": name == contexts.current, **_shown(contexts.named[name])},
        output=output,
    )


@context.command(short_help="Delete a context.")
@click.argument("name")
def delete(name: str) -> None:
    """Delete a context.

    Exit code: 0 on success, 2 on error.
    """
    contexts = load_contexts()
    contexts.options_of(name)  # ends the command for an unknown name
    del contexts.named[name]
    if contexts.current == name:
        contexts.current = ""
    save_contexts(contexts)
    say(f"deleted {name}")


def _ask_for_token() -> str:
    if sys.stdin.isatty():
        return str(click.prompt("Token", hide_input=True, err=True))
    return sys.stdin.readline().strip()


def _shown(options: Mapping[str, str | bool]) -> dict[str, str | bool]:
    return {key: value if key != "token" else "set" for key, value in options.items()}


def _line(options: Mapping[str, str | bool]) -> str:
    return "  ".join(f"{key}={value}" if value is not True else key for key, value in _shown(options).items())
