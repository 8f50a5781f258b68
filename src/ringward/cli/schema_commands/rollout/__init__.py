"""Runs ``schema write`` and ``schema diff`` for many tenants.

All tenants are compared before any is written. A tenant whose schema looks customised is left out unless an option
includes it. A rollout keeps no state, so running it again finishes an interrupted one.

options.py         the options that select tenants
run.py             the three passes: plan, compare, write
tenants.py         the calls for one tenant
common_schemas.py  decides from the version histories which schemas look customised
report.py          prints the plan and the results

Start at run.py.
"""
