"""Evaluates permissions: checks, lookups, list filters, expansions and lists of grants.

The engine is independent of peers, sockets and storage formats. It reads at one snapshot through ``GraphReader``, and
uses caches through ``CheckMemory``.

A *predicate* is a relation, permission or attribute of an entity type, such as ``doc#view``. A *place* is a predicate
at one entity, such as ``doc:1#view``. Each step from a place to one that it refers to takes a *level*, and the *depth*
of a request limits the levels.

    check/, lookup/, grants/, expand.py    answer requests
    plan.py, planner.py, rewrites.py       prepare a schema version for each type of subject
    unions.py                              compiles those rewrites to the flat form that most checks use
    timeline.py                            finds when starts and ends will change the answer of a check
    schema_catalog.py                      caches plans, with sizes.py and thread_jobs.py
    decisions.py                           outcomes, decisions and the ``CheckMemory`` port
    records.py, overlay.py, wildcards.py   the data: entity records, a request's context, and ``type:*``

Start at plan.py, then read check/check.py.
"""
