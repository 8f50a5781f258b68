"""Finds who gains and who loses access under a draft of the schema."""
