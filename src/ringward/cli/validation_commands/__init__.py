"""The commands that test a schema."""
