"""Defines the commands with which operators manage nodes, databases and keys.

health.py    health: asks a node's gRPC health service whether it is ready
cluster.py   cluster: shows the cluster, and drains nodes; cluster_report.py and cluster_overview.py format the answers
database.py  migrate and repair: connect to PostgreSQL, without a node
lease.py     lease: shows and sets the read lease, through a node or with the options of database.py
keys.py      key: edits the key file that nodes read

Start at health.py.
"""
