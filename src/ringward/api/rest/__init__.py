"""Serves the API as JSON over HTTP, at the paths of the contract's ``google.api.http`` annotations."""
