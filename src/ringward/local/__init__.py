"""Runs and measures processes on this machine."""
