"""Defines ``ringward shadow``, which compares two systems on real calls.

It runs as two processes, so that comparing never delays a caller. shadow.py relays calls to the primary system, and
sends what it observes through a pipe to shadow_process.py, which asks the second system and prints the differences.
The relay and the comparison themselves are in the package ``ringward.tools.shadow``. Start at shadow.py.
"""
