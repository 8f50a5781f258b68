"""Warns of options on the command line that have no effect.

Such options stay accepted, since scripts may pass them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

import click
from click.core import ParameterSource

from ringward.cli.leading_options import WORDS_OF_OPTION
from ringward.cli.terminal import warn

# Repeating these is no mistake: a shell alias may set them, and its user override them.
_OVERRIDABLE = {*WORDS_OF_OPTION, "-o"}
# For these an empty value has an effect: it turns off what a variable or a context sets.
_EMPTY_OVERRIDES = ("token", "tls_name")


def is_given(context: click.Context, name: str) -> bool:
    """Return whether a parameter is on the command line."""
    return context.get_parameter_source(name) is ParameterSource.COMMANDLINE


def given_flags(context: click.Context) -> set[str]:
    """Return the names of the parameters that are on the command line."""
    return {name for name in context.params if is_given(context, name)}


def warn_of_ignored(*names: str, reason: str) -> None:
    """Warn of each of these parameters of the running command that is on the command line."""
    context = click.get_current_context()
    for name in names:
        if is_given(context, name):
            options = [option for option in context.command.params if option.name == name]
            # Several flags may share one parameter, as --allowed and --denied do. Name the one that set the value.
            chosen = (one for one in options if getattr(one, "flag_value", None) == context.params.get(name))
            warn(f"{next(chosen, options[0]).opts[-1]} is ignored {reason}")


def warn_of_dropped_values(context: click.Context, args: Sequence[str]) -> None:
    """Warn of options that a later one overrides, and of empty ones, which often come from an unset shell variable.

    Args:
        args: The arguments that the context was made from.
    """
    # The context keeps only the last value of each option, so parse again to see every occurrence.
    _, _, in_order = context.command.make_parser(context).parse_args(list(args))
    by_name: dict[str, list[click.Option]] = defaultdict(list)
    for option in in_order:
        if isinstance(option, click.Option) and not option.multiple:
            by_name[str(option.name)].append(option)
    for name, options in by_name.items():
        last = options[-1]
        flags = list(dict.fromkeys(option.opts[-1] for option in options))
        # Different flags for the same parameter, such as --allowed and --denied.
        if len(flags) > 1:
            warn(f"only the last of {' and '.join(flags)} counts")
        elif len(options) > 1 and not last.is_flag and last.opts[0] not in _OVERRIDABLE:
            warn(f"only the last {flags[0]} counts")
        if last.default == "" and context.params.get(name) == "" and name not in _EMPTY_OVERRIDES:
            warn(f"{flags[-1]} is empty, so it is ignored")
