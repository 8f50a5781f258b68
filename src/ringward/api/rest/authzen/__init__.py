"""Serves the OpenID AuthZEN Authorization API 1.0 as an adapter over the handlers of checks and lookups."""
