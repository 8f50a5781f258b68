"""Answers recorded checks again under another schema, and reports whose access would change."""
