"""Holds vendored .proto files of Google; the installed ones are still imported from ``google``."""
