"""Logs, metrics and traces, and sending them to collectors. Knows no domain type."""
