"""Moves connection options from before a command's name to behind it: ``ringward --address X data read``."""

from __future__ import annotations

import click

WORDS_OF_OPTION = {
    "--tls": 1,
    **dict.fromkeys(("--context", "--address", "--tenant", "--token", "--timeout"), 2),
    **dict.fromkeys(("--tls-ca", "--tls-cert", "--tls-key", "--tls-name"), 2),
}
"""The options that may stand there, with the number of words that each takes up."""


def with_options_moved(context: click.Context, args: list[str]) -> list[str]:
    """The arguments of the program in the order that click takes. The command refuses an option that it lacks."""
    if not any(word.partition("=")[0] in WORDS_OF_OPTION for word in args):
        return args  # without importing a command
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
            return names + rest
        elif rest[0].startswith("-"):
            break
        else:  # of an unknown name, the group reports that first
            command = command.get_command(context, rest[0]) or click.Command(None)
            names = [*names, rest[0]]
            rest = rest[1:]
    if not rest and isinstance(command, click.Group):
        if command.no_args_is_help or context.resilient_parsing:
            return names
        if not names:
            context.fail("Missing command.")
    return names + options + rest
