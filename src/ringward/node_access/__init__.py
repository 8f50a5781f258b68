"""Reads and changes a running node's schemas and data for the commands, in the server's types and as text."""
