"""The protocol between nodes, with its client and its server."""
