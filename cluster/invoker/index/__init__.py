"""The tenant index: relationships and attributes in memory, as a copy of the store at a known snapshot."""
