"""Compiles and evaluates CEL rules.

An evaluation cannot be interrupted, so its cost is bounded before it runs. Its errors never quote an attribute value.

    rules.py                          ``Rule``: compiles a body, and evaluates it
    rule_cost.py                      bounds the work of an evaluation
    rule_errors.py                    explains failures
    rule_functions.py                 the functions beyond standard CEL
    cel_library.py, cel_tree.py       import the optional library, and read its expression trees
    cel_chains.py, time_zones.py      rewrite a body to work around the library's depth limit and time zone cache

Start at rules.py.
"""
