"""Holds the protocol between the nodes of a cluster, by version."""
