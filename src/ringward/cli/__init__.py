"""Implements the ``ringward`` command: parses arguments, calls the other packages, and prints the results.

Only this package imports click and rich. A command's module is imported when the command is called, and its docstring
is its ``--help``. Start at main.py, which lists the module of every command.

serve_commands/       serve, config
node_commands/        data, check, lookup and others that call a node, and the connection options that they share
schema_commands/      schema
validation_commands/  validate, coverage, ast, replay, lsp
transfer_commands/    import, export, compare, reconcile, sync
admin_commands/       health, cluster, key, migrate, repair
shadow_commands/      shadow
bench_commands/       bench
demo_commands/        quickstart, local-cluster

completion.py and version.py are one command each.
The other modules are shared: arguments.py, addresses.py, leading_options.py, ignored_options.py and mistyped_bans.py
handle input; terminal.py, progress.py and import_report.py print; running.py and exit_codes.py handle signals and the
process's end.
"""
