"""Tests of the manual: its commands and its links."""
