"""Holds the vendored options that carry validation rules."""
