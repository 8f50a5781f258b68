"""The commands that move data into and out of a node."""
