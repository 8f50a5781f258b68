"""The commands that start nodes with sample data."""
