"""The Django application ``ringward_client``, which only loads the system check of the backend."""

from __future__ import annotations

from importlib import import_module

from django.apps import AppConfig


class RingwardConfig(AppConfig):  # type: ignore[misc]  # Django has no types
    """Found by Django if ``INSTALLED_APPS`` has ``ringward_client``."""

    name = "ringward_client"

    def ready(self) -> None:
        """Import the backend's module, which registers the check. It needs the models, so this is the first chance."""
        import_module(".django", __package__)
