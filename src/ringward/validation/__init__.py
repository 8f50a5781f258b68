"""Reads validation files, runs their assertions, and measures their coverage of a schema."""
