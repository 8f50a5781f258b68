"""Sends load on a schedule and records latencies."""
