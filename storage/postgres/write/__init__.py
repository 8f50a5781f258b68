"""Runs write transactions."""
