"""Defines version 1 of the protocol between the nodes of a cluster."""
