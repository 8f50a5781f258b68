"""Turns results into figures, tables and plots."""
