"""The commands that compare two systems on real calls."""
