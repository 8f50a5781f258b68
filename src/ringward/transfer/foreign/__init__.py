"""Translates schemas and relationships of SpiceDB and OpenFGA, where they mean the same here."""
