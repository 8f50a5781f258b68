"""Reads and escapes text: encodings, documents, YAML, and the written forms of values."""
