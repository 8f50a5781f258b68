"""The limit of a wait that only guards against a hang."""

PATIENCE_S = 300
"""Twenty times the longest such wait on an idle machine, which is for a whole benchmark run."""
