"""Serves the web console as static files.

The files hold no data: the page calls the REST API with its user's key. ``make console`` builds them into ``static/``,
from ``console/`` in the repository's root.

Start at routes.py, the only module.
"""
