"""``ringward schema`` and its subcommands."""
