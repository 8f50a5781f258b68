"""Decides which node owns a key, by consistent hashing with weights.

Nodes with the same members compute the same owners, whatever the order of joining. A new member takes keys from the
others, and moves none between them. The package does no I/O. Start at ring.py, its only module.
"""
