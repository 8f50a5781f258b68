"""Reads data at snapshots, the head and the change feed."""
