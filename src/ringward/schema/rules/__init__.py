"""Compiles and evaluates CEL rules."""
