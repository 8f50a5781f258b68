"""Serves the API: authenticates, validates and answers requests, and turns errors into statuses."""
