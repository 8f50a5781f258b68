"""The one limit that guards waits against hangs. No test expects it to expire."""

PATIENCE_S = 300
"""Twenty times the longest such wait on an idle machine, which is for a whole benchmark run."""
