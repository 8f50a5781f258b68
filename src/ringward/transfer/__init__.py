"""Imports, exports, restores and compares the data of tenants."""
