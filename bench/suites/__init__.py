"""Holds the parts of a benchmark that have a set-up of their own."""
