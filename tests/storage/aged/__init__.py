"""Tests of what the stores cost on a database with a long past."""
