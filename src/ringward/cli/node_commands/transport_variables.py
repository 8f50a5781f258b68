"""Reads the variables for TLS and the timeout of a command's own node.

These variables never weaken the TLS of a saved context.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path

import click

from ringward.cli.node_commands.contexts import UNUSABLE
from ringward.cli.node_commands.target import read_variables
from ringward.cli.terminal import give_up, warn
from ringward.config.sources import TARGET_VARIABLES
from ringward.text.value_forms import parse_duration

TLS_OPTIONS = ("tls", "tls_ca", "tls_cert", "tls_key", "tls_name")

_FILES = ("tls_ca", "tls_cert", "tls_key")
_TRUST = ("tls_ca", "tls_name")


def tls_from_variables(saved: Mapping[str, str | bool], *, flags: Collection[str]) -> dict[str, str | bool]:
    """Return the TLS options that variables add to those of a context, by parameter name.

    Ends the command for an invalid value.

    Args:
        saved: The options of the context.
        flags: The options on the command line, whose variables are not read.
    """
    texts = {name: text for name, text in read_variables().items() if name in TLS_OPTIONS and name not in flags}
    is_saved_encrypted = any(saved.get(name) for name in TLS_OPTIONS)
    switch = texts.pop("tls", "")
    added: dict[str, str | bool] = {}
    for name, text in texts.items():
        if _is_same(name, text, str(saved.get(name, ""))):
            continue
        # Even a context without a CA or a name has chosen whom to trust: the system's CAs, and its own host.
        if saved.get(name) or (is_saved_encrypted and name in _TRUST):
            _warn_of_ignored(name, f"the context has its own TLS; {_flag_of(name)} overrides that")
            continue
        if name in _FILES:
            _ensure_exists(name, text)
        added[name] = text
    # RINGWARD_TLS can turn encryption on, but never off.
    if switch and _is_on(switch):
        added["tls"] = True
    elif switch and (is_saved_encrypted or added):
        _warn_of_ignored("tls", "the context uses TLS" if is_saved_encrypted else "another variable turns TLS on")
    return added


def timeout_from_variable(*, flags: Collection[str]) -> dict[str, str]:
    """Return the option ``timeout`` if its variable sets it.

    An invalid value only causes a warning, since scripts may use the variable for something else.
    """
    text = read_variables().get("timeout")
    if not text or "timeout" in flags:
        return {}
    try:
        parse_duration(text)
    except ValueError as error:
        warn(f"{TARGET_VARIABLES['timeout']} is ignored: {error}, got {text!r}")
        return {}
    return {"timeout": text}


def warn_of_unused_tls(reason: str) -> None:
    """Warn of each variable for TLS that is set."""
    for name in read_variables():
        if name in TLS_OPTIONS:
            _warn_of_ignored(name, reason)


def _flag_of(name: str) -> str:
    """Return the flag for a parameter name."""
    return "--" + name.replace("_", "-")


def _warn_of_ignored(name: str, reason: str) -> None:
    warn(f"{TARGET_VARIABLES[name]} is ignored, since {reason}")


def _is_same(name: str, text: str, saved: str) -> bool:
    return Path(text).absolute() == Path(saved) if name in _FILES else text == saved


def _is_on(text: str) -> bool:
    try:
        return bool(click.BOOL(text))
    except click.BadParameter:
        give_up(f"{TARGET_VARIABLES['tls']}: expected true or false, got {text!r}", code=UNUSABLE)


def _ensure_exists(name: str, path: str) -> None:
    try:
        Path(path).stat()
    except OSError as error:
        shown = "the file that it names" if name == "tls_key" else repr(path[:200])  # the value may be the key itself
        give_up(f"{TARGET_VARIABLES[name]}: cannot read {shown}: {(error.strerror or '').lower()}", code=UNUSABLE)
