"""Relays calls to one system and compares its answers with those of a second one."""
