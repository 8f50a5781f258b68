"""Holds the Permify-compatible API, by version."""
