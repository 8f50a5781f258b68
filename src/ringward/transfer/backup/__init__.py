"""Export files: writes them, restores them, and compares them with nodes."""
