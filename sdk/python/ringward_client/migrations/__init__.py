"""The migrations of the Django application.

0001_initial.py creates the outbox's two tables, which ../models.py describes, and 0002_stage_index.py adds an index.
Triggers are not part of any migration: ../django/tracking.py installs them whenever ``migrate`` runs. Start at
0001_initial.py.
"""
