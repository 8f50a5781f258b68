"""Admits calls, and bounds their rate, time and memory."""
