"""The one limit that guards waits against hangs. No test expects it to expire."""

PATIENCE_S = 300
"""Twenty times the longest such wait on an idle machine, which is for a whole benchmark run."""

NEVER_S = 3600
"""For a timer that must not fire during a test. Code that wrongly waits for it runs into PATIENCE_S."""
