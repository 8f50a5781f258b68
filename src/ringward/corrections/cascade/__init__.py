"""Removes entities with all that belongs to them, in one transaction (docs/adr/0042).

A *link* is a relationship of a relation that the caller has named as "belongs to". Its entity is a *part*, and its
subject an *owner*.

    service.py        the Cascade service: validates a request, then plans or applies it
    search.py         finds the rows to delete, and the restrictions that remaining entities lose
    ownership.py      decides which parts are removed, and which stay with another owner
    warnings.py       finds likely mistakes in a request
    plain_delete.py   the Restrictions service: finds the restrictions that a delete by filter lifts

Start at service.py.
"""
