"""Makes values for settings that differ from their defaults."""

from __future__ import annotations

from ringward.config.setting import Setting, ValueKind


def other_text(setting: Setting) -> str:
    """A text for the setting that is good and not its default."""
    if setting.choices:
        return setting.choices[-1]
    if setting.kind is ValueKind.SWITCH:
        return str(not setting.default_value).lower()
    return {ValueKind.DURATION: "7m0s", ValueKind.SIZE: "2MiB", ValueKind.NUMBER: "7.5"}.get(setting.kind, "7")
