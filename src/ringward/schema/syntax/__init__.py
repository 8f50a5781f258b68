"""Parses, edits and prints the text of a schema."""
