"""Imports the data of a running Permify, and follows its changes."""
