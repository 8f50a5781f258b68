"""Holds Ringward's additions to the API, by version."""
