"""Explains checks: which facts decided one, and which changes would turn a denial into a permission."""
