"""Defines the commands that call a running node over gRPC, and the connection options that other commands share.

A *context* is a named set of connection options in a file, as in kubectl. Flags override variables and contexts. A
variable never redirects a saved token or client certificate to another node, and never weakens a context's TLS.

Connecting: command.py has ``ClientCommand``, which adds the options and connects. contexts.py stores saved contexts,
target.py chooses the node and the tenant, and transport_variables.py reads the variables for TLS and the timeout.

Commands: data.py, apply.py and cascade.py (data), questions.py (check, lookup, filter), grants.py, explain.py,
decisions.py, history.py, undo.py, erase.py, tenant.py, and contexts.py (context). as_of.py adds --as-of to the commands
that ask or read.

Printing: output.py formats results as text or JSON, warnings.py warns of likely mistakes in data and filters, and
undo_id.py prints the command that undoes a change. undo_text.py formats the plan and the result of an undo.

Comparing access: impact.py has the --fail-on options and the report, which ``schema`` uses too. preview.py asks about a
change of data.

Start at command.py, then read tenant.py, the simplest command.
"""
