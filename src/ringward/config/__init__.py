"""Defines the settings of a node, loads them from flags, variables and files, and checks them.

A flag overrides a variable, a variable overrides the file, and the file overrides the default. Loading collects all
problems instead of stopping at the first. A *problem* keeps a node from starting, and a *warning* does not.

Defining:  settings_table.py lists every setting, and setting.py is the type of one.
Loading:   default_file.py finds the file, sources.py reads the texts, and loading.py builds ``NodeSettings``.
           otel_variables.py translates the ``OTEL_*`` variables into settings.
Deriving:  memory_budget.py fits the default budgets into the memory, and postgres_uri.py parses database addresses.
           instances.py gives each of several nodes on a machine its ports and connections. access.py decides whether
           callers must authenticate, and where the node listens.
Checking:  checks.py, security_checks.py, cluster_checks.py, postgres_protection.py, postgres_warnings.py and
           unused_settings.py; scopes.py says which of the settings each command uses.

Start at loading.py.
"""
