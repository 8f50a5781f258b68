"""Lists the grants and bans that reach a permission on an entity.

The list follows rewrites and arrows, and stops at stored relationships and at conditions. So groups are not expanded,
and their size costs nothing. Whatever concerns a subject's access is decided by real checks.

    listing.py   runs a request
    values.py    the request, and the entries of a list
    graph.py     finds the places that the permission leads to, and the rows at their ends
    chains.py    gives each row its effect, flags, period and chain
    gates.py     finds the bans and conditions by which chains differ
    ends.py      finds when the grants of a subject end
    rows.py      reads relationships with their periods, and attributes
    branches.py  finds out which branches hold for a subject
    checks.py    runs the checks of a subject, also without some rows

Start at listing.py.
"""
