"""Defines the settings of a node, loads them from flags, variables and files, and checks them."""
