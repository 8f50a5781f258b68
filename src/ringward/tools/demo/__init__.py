"""Provides the configuration and the programs of the demo cluster, ``ringward local-cluster``.

The cluster is three nodes with PostgreSQL, Redis, serf agents and HAProxy. Without serf the nodes find each other
through Redis, and Traefik can replace HAProxy. It listens only on loopback, and no process outlives the command.

layout.py chooses the ports and configures the nodes, and balancers.py the load balancer. programs.py finds the
programs. Start at cli/demo_commands/local_cluster.py, which puts them together.
"""
