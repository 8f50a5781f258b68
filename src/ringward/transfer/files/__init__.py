"""Reads rows from CSV and JSON files."""
