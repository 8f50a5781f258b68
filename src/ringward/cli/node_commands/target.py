"""Chooses a command's node and tenant from environment variables and saved contexts, unless flags decide them."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence

from ringward.cli.addresses import is_same_address, url_error_message
from ringward.cli.node_commands.contexts import UNUSABLE, load_contexts
from ringward.cli.terminal import give_up, warn
from ringward.config.sources import ENV_PREFIX, TARGET_VARIABLES, TOKEN_VARIABLE, from_environment
from ringward.model.suggestions import KEY_CUTOFF, closest_name

_CHOOSING = ("address", "tenant", "context")
_CREDENTIALS = ("token", "tls_cert", "tls_key")


def read_variables() -> dict[str, str]:
    """Return the values of ``TARGET_VARIABLES`` by option name; an empty variable counts as not set."""
    return {name: text for name, variable in TARGET_VARIABLES.items() if (text := os.environ.get(variable, "").strip())}


def describe_variables(names: Sequence[str]) -> str:
    """Describe variables that are set, with their values, for a message.

    Args:
        names: Keys of ``TARGET_VARIABLES``.
    """
    return " and ".join(f"{TARGET_VARIABLES[name]} is {read_variables()[name]!r}" for name in names)


def target_options(
    *, context: str, overridden: Collection[str], changes: bool, default_address: str, uses_current: bool = True
) -> Mapping[str, str | bool]:
    """Merge a saved context with the variables for address, tenant and context, and return options by parameter name.

    Args:
        context: The value of --context, which overrides all three variables.
        overridden: The keys of ``TARGET_VARIABLES`` that other flags override. "context" also turns off the context in
            use.
        changes: Whether the command changes data. It then ends, instead of warning, if a variable contradicts the
            context.
        default_address: The address of a context that has none.
        uses_current: False for a command that ignores the context in use.
    """
    if context:
        return load_contexts().options_of(context)
    _refuse_misnamed([name for name in _CHOOSING if name not in overridden])
    variables = {name: text for name, text in read_variables().items() if name in _CHOOSING and name not in overridden}
    selected = variables.pop("context", "")
    is_context_dropped = "context" in overridden and "context" in read_variables()
    if is_context_dropped and "tenant" not in {*overridden, *variables}:
        warn(
            f"{describe_variables(['context'])}, but --address overrides it, so its tenant is not used;"
            " choose with --tenant or --context"
        )
    if "context" in overridden or not (selected or uses_current):
        return _checked(variables)
    contexts = load_contexts()
    saved = dict(contexts.options_of(selected, source=TARGET_VARIABLES["context"] if selected else ""))
    if "address" in variables and is_same_address(variables["address"], str(saved.get("address", default_address))):
        # It is the same node. Call the saved address, and keep the credentials that were saved for it.
        del variables["address"]
    # Find the variables that contradict the context. RINGWARD_TENANT may override the tenant of a context that
    # RINGWARD_CONTEXT selects, but not that of the context in use, which `ringward context use` has chosen.
    compared = ("address",) if selected else ("address", "tenant")
    names = [name for name in compared if name in variables and name in saved and saved[name] != variables[name]]
    if names:
        origin = f"of {TARGET_VARIABLES['context']}" if selected else "in use"
        conflict = (
            f"{describe_variables(names)}, but the context {origin}, {selected or contexts.current!r},"
            f" has {' and '.join(f'the {name} {saved[name]!r}' for name in names)}"
        )
        advice = f"choose with --context or {' and '.join(f'--{name}' for name in names)}"
        if changes:
            give_up(f"{conflict}. Nothing was changed; {advice}", code=UNUSABLE)
        token = f", and its node gets {TOKEN_VARIABLE}" if "address" in names and os.environ.get(TOKEN_VARIABLE) else ""
        warn(f"{conflict}. The context is used{token}; {advice}")
        return saved
    if "address" in variables:
        # The context has no address, so its credentials are for the default one. Never send them to another node.
        saved = {name: value for name, value in saved.items() if name not in _CREDENTIALS}
    return {**saved, **_checked(variables)}


def _refuse_misnamed(names: Sequence[str]) -> None:
    """End the command if an unknown variable, such as RINGWARD_TENANT_ID, is named like that of one of these options.

    The command would act on another tenant or node than its user expects.
    """
    ours = {variable: text for variable, text in os.environ.items() if variable.startswith(ENV_PREFIX)}
    for variable in from_environment(ours).unknown:
        suffix = variable.removeprefix(ENV_PREFIX).lower()
        name = next((name for name in names if name in suffix), closest_name(suffix, names, cutoff=KEY_CUTOFF))
        real = read_variables().get(name or "")
        # One node has several addresses, so only a second tenant contradicts the real variable.
        if name and (real is None or (name == "tenant" and real != ours[variable].strip())):
            give_up(
                f"{variable} would be ignored; rename it to {TARGET_VARIABLES[name]}, or choose with --{name}",
                code=UNUSABLE,
            )


def _checked(variables: dict[str, str]) -> dict[str, str]:
    if fault := url_error_message(variables.get("address", "")):
        give_up(f"{TARGET_VARIABLES['address']}: {fault}", code=UNUSABLE)
    return variables
