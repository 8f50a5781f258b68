"""Defines a setting: its names, its kind, and how its value is parsed and printed."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum

from ringward.text.value_forms import (
    parse_boolean,
    parse_duration,
    parse_integer,
    parse_list,
    parse_number,
    parse_port,
    parse_size,
    print_duration,
    print_size,
)

Value = str | int | float | tuple[str, ...]


class ValueKind(Enum):
    """The kinds of values; the text is what ``--help`` shows as placeholder."""

    TEXT = "TEXT"
    SWITCH = "BOOL"
    INTEGER = "INT"
    NUMBER = "FLOAT"
    PORT = "PORT"
    DURATION = "DURATION"
    SIZE = "SIZE"
    LIST = "A,B,…"


class Secrecy(Enum):
    """How much of a value may be shown: all, only its ends, or only its ends if it is an address with a secret."""

    OPEN = "open"
    WHOLE = "whole"
    ADDRESS = "address"


@dataclass(frozen=True, slots=True)
class Setting:
    """One key of the configuration.

    Attributes:
        default: The default, as text.
        flag: The long option without dashes, if it does not follow from the key.
        env: The variable's name after ``RINGWARD_``, if it does not follow from the flag.
        choices: The accepted texts in lower case; empty to accept any.
        minimum: The smallest accepted number.
        maximum: The largest accepted number.
        has_effect: False if the setting is accepted only for compatibility.
    """

    key: str
    help: str
    kind: ValueKind = ValueKind.TEXT
    default: str = ""
    flag: str = ""
    env: str = ""
    choices: tuple[str, ...] = ()
    minimum: int | None = None
    maximum: int | None = None
    secrecy: Secrecy = Secrecy.OPEN
    has_effect: bool = True

    @property
    def flag_name(self) -> str:
        """The long option without dashes: the key, with ``log`` for logger and without ``server`` for listeners."""
        if self.flag:
            return self.flag
        shortened = (
            self.key.removeprefix("server.") if self.key.startswith(("server.grpc.", "server.http.")) else self.key
        )
        return shortened.replace("logger.", "log.").replace(".", "-").replace("_", "-")

    @property
    def env_suffix(self) -> str:
        """The name of the environment variable after ``RINGWARD_``: the flag in capitals, if not given."""
        return self.env or self.flag_name.upper().replace("-", "_")

    @property
    def default_value(self) -> Value:
        """The default, parsed."""
        return self.parse(self.default)

    def parse(self, text: str | tuple[str, ...], memory_bytes: int | None = None) -> Value:
        """Parse a text or the items of a list, ignoring surrounding blanks.

        Args:
            memory_bytes: See ``parse_size``.

        Raises:
            ValueError: The value is invalid. The message says what is accepted.
        """
        if isinstance(text, tuple):
            if self.kind is not ValueKind.LIST:
                raise ValueError("expected one value, not a list")
            return tuple(item.strip() for item in text)
        text = text.strip()
        if self.choices:
            return self._choose(text)
        value = parse_size(text, memory_bytes) if self.kind is ValueKind.SIZE else _PARSERS[self.kind](text)
        if self.minimum is not None and isinstance(value, int | float) and value < self.minimum:
            raise ValueError(f"expected at least {self.print(self.minimum)}")
        if self.maximum is not None and isinstance(value, int | float) and value > self.maximum:
            raise ValueError(f"expected at most {self.print(self.maximum)}")
        return value

    def _choose(self, text: str) -> str:
        if text.lower() not in self.choices:
            raise ValueError(f"expected {' or '.join(choice or 'nothing' for choice in self.choices)}")
        return text.lower()

    def print(self, value: Value) -> str:
        """Return the text form of a value, which parses to the same value."""
        if isinstance(value, bool):
            return str(value).lower()
        if isinstance(value, tuple):
            return ",".join(value)
        if self.kind is ValueKind.DURATION:
            return print_duration(float(value))
        if self.kind is ValueKind.SIZE:
            return print_size(int(value))
        return str(value)

    def show(self, value: Value) -> str:
        """Return the text form for display, in which a secret shows at most its first and last character."""
        text = self.print(value)
        is_hidden = self.secrecy is Secrecy.WHOLE or (self.secrecy is Secrecy.ADDRESS and _may_hold_secret(text))
        return mask(text) if is_hidden else text


def items_of(values: Mapping[str, Value], key: str) -> tuple[str, ...]:
    """Return the items of a list setting, or any other value as one item."""
    value = values[key]
    return value if isinstance(value, tuple) else (str(value),)


def mask(secret: str) -> str:
    """Return four stars, between the first and the last character if the secret has at least eight."""
    if not secret:
        return ""
    return f"{secret[0]}****{secret[-1]}" if len(secret) >= 8 else "****"


def _may_hold_secret(address: str) -> bool:
    return any(character in address for character in ("@", "?", "="))


_PARSERS: dict[ValueKind, Callable[[str], Value]] = {
    ValueKind.TEXT: str,
    ValueKind.SWITCH: parse_boolean,
    ValueKind.INTEGER: parse_integer,
    ValueKind.NUMBER: parse_number,
    ValueKind.PORT: parse_port,
    ValueKind.DURATION: parse_duration,
    ValueKind.LIST: parse_list,
}
