"""Checks, migrates and repairs a database."""
