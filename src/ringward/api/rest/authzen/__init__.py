"""Serves the OpenID AuthZEN Authorization API 1.0 as an adapter over the handlers of checks and lookups.

A request's properties and context reach only rules, and never replace stored data. An unknown type or action gets a
negative answer with status 200 and the reason.

    routes.py       connects the five endpoints to admission and the handlers
    reader.py       parses the JSON of requests
    evaluations.py  single and batch evaluations
    searches.py     searches for subjects, resources and actions
    exchange.py     paths, the tenant, and the form of errors
    discovery.py    the discovery document

Start at routes.py.
"""
