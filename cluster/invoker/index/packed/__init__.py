"""Holds the large entity types of a tenant as flat arrays."""
