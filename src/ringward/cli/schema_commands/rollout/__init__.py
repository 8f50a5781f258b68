"""Runs ``schema write`` and ``schema diff`` for many tenants.

All tenants are compared before any is written. A tenant is *different* if its schema is not one that --previous names,
or without that option, if the tenants don't all share it. It is left out unless --overwrite-different is given. A
rollout keeps no state, so running it again finishes an interrupted one.

options.py         the options that select tenants
run.py             the three passes: plan, compare, write
tenants.py         the calls for one tenant
shared_schema.py   decides from the version histories whether the tenants share one schema
report.py          prints the plan and the results

Start at run.py.
"""
