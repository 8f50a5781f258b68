"""The commands that operate nodes, databases and keys."""
