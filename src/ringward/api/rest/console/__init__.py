"""The console: its routes, and in ``static/`` the files that ``make console`` builds from ``console/``."""
