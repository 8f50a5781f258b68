"""Finds the version of the installed package."""

from __future__ import annotations

from importlib.metadata import PackageNotFoundError, version


def installed_version() -> str:
    """The version of the installed package; ``unknown`` when run from a source tree that is not installed."""
    try:
        return version("ringward")
    except PackageNotFoundError:
        return "unknown"
