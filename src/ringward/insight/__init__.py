"""Explains checks, records them in the decision log, and replays them under another schema."""
