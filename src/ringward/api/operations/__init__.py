"""The listeners for operators: metrics, health and profiles."""
