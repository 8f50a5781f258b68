"""Defines the commands that start nodes with sample data.

Both listen only on loopback, and keep their data in a temporary folder that they remove at the end.

quickstart.py      quickstart: one node in this process
local_cluster.py   local-cluster: three nodes and their servers as child processes, with the package ``demo``
sample.py          loads examples/drive.yaml and shows the first answers
sample_history.py  adds earlier and later changes for the quickstart's console to show

Start at quickstart.py.
"""
