"""Moves connection options from before a command's name to behind it: ``ringward --address X data read``."""

from __future__ import annotations

import click

WORDS_OF_OPTION = {
    "--tls": 1,
    **dict.fromkeys(("--context", "--address", "--tenant", "--token", "--timeout"), 2),
    **dict.fromkeys(("--tls-ca", "--tls-cert", "--tls-key", "--tls-name"), 2),
}
"""The options that may precede the command's name, with the number of words that each takes up."""


def with_options_moved(context: click.Context, args: list[str]) -> list[str]:
    """Return the arguments with leading connection options moved behind the command's name.

    The options are not validated here: a command refuses those that it does not have.
    """
    if not any(word.partition("=")[0] in WORDS_OF_OPTION for word in args):
        return args  # nothing to move, so skip the loop below, which imports the command's module
    command = context.command
    names = list[str]()
    rest = args
    options: list[str] = []
    while rest and isinstance(command, click.Group):
        option, is_joined, _ = rest[0].partition("=")
        if option in WORDS_OF_OPTION:
            count = 1 if is_joined else WORDS_OF_OPTION[option]
            options = options + rest[:count]
            rest = rest[count:]
        elif rest[0] in context.help_option_names:
            # Drop the options: help does not need them, and a group would refuse them.
            return names + rest
        elif rest[0].startswith("-"):
            break
        else:
            # For an unknown name, a placeholder ends the loop. The group then reports the name before any option.
            command = command.get_command(context, rest[0]) or click.Command(None)
            names = [*names, rest[0]]
            rest = rest[1:]
    if not rest and isinstance(command, click.Group):
        # A group without a subcommand prints its help or is being completed, and would refuse the options. Only `bench`
        # keeps them, since it chooses a subcommand itself.
        if command.no_args_is_help or context.resilient_parsing:
            return names
        if not names:
            context.fail("Missing command.")
    return names + options + rest
