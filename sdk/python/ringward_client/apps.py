"""The Django application ``ringward_client``: the tables of the outbox, its command, and the system checks."""

from __future__ import annotations

from importlib import import_module

from django.apps import AppConfig


class RingwardConfig(AppConfig):  # type: ignore[misc]  # Django has no types
    """The application's configuration, which Django finds if ``INSTALLED_APPS`` has ``ringward_client``."""

    name = "ringward_client"

    def ready(self) -> None:
        """Register the system checks, and start tracking declared models.

        Both need all models to be loaded, so they cannot happen at import time.
        """
        tracking = import_module(".django.tracking", __package__)
        import_module(".django.system_checks", __package__)
        if any(hasattr(model, "__ringward__") for model in self.apps.get_models()):
            tracking.observe(self)
