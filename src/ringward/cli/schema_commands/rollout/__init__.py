"""Runs ``schema write`` and ``schema diff`` for many tenants.

All tenants are compared before any is written. A tenant is *different* if its schema looks customised, or is not one
that --previous names. It is left out unless --overwrite-different is given. A rollout keeps no state, so running it
again finishes an interrupted one.

options.py         the options that select tenants
run.py             the three passes: plan, compare, write
tenants.py         the calls for one tenant
common_schemas.py  decides from the version histories which schemas look customised
report.py          prints the plan and the results

Start at run.py.
"""
