"""Holds the vendored messages of the Common Expression Language."""
