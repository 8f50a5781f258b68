"""Makes values for settings that differ from their defaults."""

from __future__ import annotations

from ringward.config.setting import Setting, ValueKind


def other_text(setting: Setting) -> str:
    """A text for the setting that is good and not its default."""
    if setting.choices:
        return setting.choices[-1]
    samples = {ValueKind.SWITCH: "false", ValueKind.DURATION: "7m0s", ValueKind.SIZE: "2MiB", ValueKind.NUMBER: "7.5"}
    if setting.key in ("server.http.enabled", "database.auto_migrate", "database.group_commit"):
        return "false"
    return "true" if setting.kind is ValueKind.SWITCH else samples.get(setting.kind, "7")
