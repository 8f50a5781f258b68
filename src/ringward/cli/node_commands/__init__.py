"""Defines the commands that call a running node."""
