"""Brings over the data of a running Permify, and keeps up with it."""
