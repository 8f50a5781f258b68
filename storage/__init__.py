"""Stores tuples, attributes, schemas, bundles and tenants. The ports are in ``base.py``."""
