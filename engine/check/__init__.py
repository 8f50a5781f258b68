"""Evaluates whether subjects have a permission on entities.

There are two evaluators, which give the same verdicts. The *search* runs over records in memory without awaiting, and
decides most checks. The *walk* reads level by level, decides the rest, and is the only one that reports errors.
A result does not depend on what is cached or on the order of evaluation; check.py states the one exception.

A check is *wide* if it leads to many entities, as when a folder is shared with thousands of groups. It is then *pruned*
to the subject's *ancestors*: its groups, their parent groups, and so on.

    check.py                     runs a request: searches, reads what is missing, then walks
    search.py                    the search, over the compiled unions of engine/unions.py
    walk.py, nodes.py, gates.py  the walk, its nodes, and how outcomes propagate and cycles are resolved
    reasons.py                   the facts that decided a walk
    reads.py                     batches the reads of both evaluators
    pruning.py, ancestors.py     decide when to prune, and collect the ancestors

Start at check.py.
"""
