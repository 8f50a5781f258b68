"""Explains and audits access: why a check was decided, who changed what, and what a new schema would change.

Only an erasure, an undo and a cascade change a tenant's data. The rest reads it, and the decision log keeps records of
its own.

    service.py       the Insight service, which converts messages and calls the next five
    explain/         why a check is allowed or denied, and what would change that
    decision_log/    records answered checks, and searches the records; context_mask.py hides fields of them
    replay/          evaluates recorded checks again under another schema
    impact/          compares two schemas over all stored data
    history.py       pages through the history of writes
    past.py          the Past service; moments.py finds the state of a past moment, also for explain/,
                     and lost_past.py and past_subject.py decide what can still be asked after an erasure
    undo.py          the Undo service; undo_selection.py finds the changes to take back,
                     and missing_bans.py the bans that cannot return with them
    erasure.py       the Erasure service
    cascade/         removes entities with all that belongs to them
    bans.py          finds the facts whose deletion would widen access, for the last three; facts.py reads them

Start at service.py.
"""
