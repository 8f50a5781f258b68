"""Provides the configuration and the child processes of the demo cluster, ``ringward local-cluster``.

The cluster is three nodes with PostgreSQL, Redis, serf agents and HAProxy. It listens only on loopback, and no process
outlives the command.

layout.py chooses the ports and writes the configuration files. processes.py finds, starts and stops the programs.
Start at cli/demo_commands/local_cluster.py, which puts the two together.
"""
