"""Cluster membership: one port, and an adapter for each backend."""
