"""The commands that run benchmarks."""
