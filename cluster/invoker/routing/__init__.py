"""Decides which node answers a request."""
