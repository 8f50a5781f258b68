"""Serves metrics, health and profiles to operators, on listeners apart from the API's.

    host.py           metrics and health, without authentication
    profiler_host.py  ``/debug/pprof/``, behind a token or on loopback only
    profiles.py       takes CPU and memory profiles, and lists tasks and threads

Start at host.py.
"""
