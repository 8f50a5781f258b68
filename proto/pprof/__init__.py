"""Defines the profile format that ``go tool pprof`` reads."""
