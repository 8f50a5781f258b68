"""The types that all layers share: requests, tuples, snapshots and errors. Imports no other layer."""
