"""Serves checks in batches that share one read of the head."""
