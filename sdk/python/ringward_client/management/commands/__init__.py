"""The management commands of the Django application.

There is one, ``manage.py ringward``. Its subcommands are those of outbox/commands.py, which SQLAlchemy applications
use too. Start at ringward.py.
"""
