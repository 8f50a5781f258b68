"""Tests of the Python client, imported as applications import it."""
