"""Chooses the database, snapshot and schema version at which a request is answered."""
