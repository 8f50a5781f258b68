"""Assembles the metrics of docs/reference/metrics.md, with a module for each section."""
