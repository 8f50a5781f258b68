"""The commands that run a node and show its settings."""
