"""Defines version 1 of the Permify-compatible API."""
