"""Reads the ``OTEL_*`` variables by the rules of OpenTelemetry's "Environment Variable Specification".

An empty variable is unset, an invalid one is ignored with a warning, and names of choices have no case. Python's SDK
departs from each of these somewhere, so it gets to see only the variables that are valid.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, MutableMapping
from typing import NamedTuple

_MAX_VALUE = 2**31 - 1
_DEFAULT_TIMEOUT_MS = 10_000


class ValueRule(NamedTuple):
    """The valid values of a variable.

    Attributes:
        expected: Describes the valid values, for a warning.
    """

    expected: str
    accepts: Callable[[str], bool]


def one_of(*choices: str) -> ValueRule:
    """Return a rule that accepts these texts, ignoring case."""
    return ValueRule(f"one of {', '.join(choices)}", lambda text: text.lower() in choices)


def number(minimum: int, maximum: int = _MAX_VALUE, *, is_whole: bool = False) -> ValueRule:
    """Return a rule that accepts the numbers of an inclusive range."""

    def accepts(text: str) -> bool:
        try:
            return minimum <= (int(text) if is_whole else float(text)) <= maximum
        except ValueError:
            return False

    return ValueRule(f"a {'whole ' if is_whole else ''}number from {minimum} to {maximum}", accepts)


_OTLP = "EXPORTER_OTLP(_TRACES|_METRICS|_LOGS)?"
_RULES = {  # by a pattern for the name after OTEL_
    f"SDK_DISABLED|{_OTLP}_INSECURE": one_of("true", "false"),
    f"{_OTLP}_PROTOCOL": one_of("grpc", "http/protobuf"),
    f"{_OTLP}_COMPRESSION": one_of("none", "gzip", "deflate"),
    f"({_OTLP}|EXPORTER_ZIPKIN)_TIMEOUT|METRIC_EXPORT_INTERVAL": number(0),
    "(BSP|BLRP)_MAX_(QUEUE|EXPORT_BATCH)_SIZE": number(1, is_whole=True),
    "(BSP|BLRP)_(SCHEDULE_DELAY|EXPORT_TIMEOUT)|[A-Z_]+_(COUNT|LENGTH)_LIMIT": number(0, is_whole=True),
}


class OtelEnvironment:
    """The ``OTEL_*`` variables that are set and valid.

    Attributes:
        warnings: One message for each value that was ignored.
    """

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.warnings: list[str] = []
        self._values = {name: text.strip() for name, text in environment.items() if name.startswith("OTEL_")}
        for name in sorted(self._values):
            for pattern, rule in _RULES.items():
                if re.fullmatch(f"OTEL_(?:{pattern})", name):
                    self._values[name] = self.checked(name, rule)

    def text(self, name: str) -> str:
        """Return the value of a variable, or "" if it is unset."""
        return self._values.get(name, "")

    def checked(self, name: str, rule: ValueRule) -> str:
        """Return a variable's value in lower case, or add a warning and return "" if it breaks the rule."""
        text = self.text(name)
        if text and not rule.accepts(text):
            self.warnings.append(f"{name}: ignored: expected {rule.expected}, got {text!r}")
            return ""
        return text.lower()

    def otlp_name(self, signal: str, option: str) -> str:
        """Return the name of an option's variable for one signal if that is set, else the name for all signals."""
        own = f"OTEL_EXPORTER_OTLP_{signal}_{option}"
        return own if self.text(own) else f"OTEL_EXPORTER_OTLP_{option}"

    def timeout_s(self, name: str) -> float:
        """Return in seconds a timeout that a variable gives in milliseconds.

        Zero means the longest possible timeout. A value below 1000 is taken as seconds, as in Python's SDK.
        """
        value = float(self.text(name) or _DEFAULT_TIMEOUT_MS) or _MAX_VALUE
        return value if value < 1000 else value / 1000


def drop_unusable_variables(environment: MutableMapping[str, str]) -> None:
    """Delete the empty and invalid ``OTEL_*`` variables.

    Call it before importing the SDK, which reads some of them on import.
    """
    usable = OtelEnvironment(environment)
    for name in [name for name in environment if name.startswith("OTEL_") and not usable.text(name)]:
        del environment[name]
