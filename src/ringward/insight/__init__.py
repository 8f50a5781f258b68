"""Handles the services Insight and Past, by converting their messages and calling the packages that do the work.

    service.py   Insight: calls explain/, decision_log/ and history/
    past.py      Past: finds a moment with history/, and asks the usual handlers at it

Start at service.py.
"""
