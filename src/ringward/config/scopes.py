"""Says which settings a command uses, and how they are checked.

Commands such as ``migrate`` and ``health`` read a node's configuration file, but often run without that node's
variables and flags. The settings that they don't use may then be incomplete, which must not stop them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from ringward.config.checks import check_database, check_together
from ringward.config.setting import Value
from ringward.config.settings_table import SETTINGS_BY_KEY
from ringward.config.unused_settings import unused_setting_warnings

_Values = Mapping[str, Value]
_Places = Mapping[str, str]
_Findings = tuple[Iterable[str], Iterable[str]]


class SettingScope(NamedTuple):
    """The settings that a command uses. All others keep their defaults, whatever the sources say.

    Attributes:
        check: Takes the values and the places of the given ones, and returns the problems and the warnings.
    """

    keys: frozenset[str]
    check: Callable[[_Values, _Places], _Findings]


def _check_node(values: _Values, places: _Places) -> _Findings:
    problems, warnings = check_together(values, places)
    return problems, [*warnings, *unused_setting_warnings(values, places)]


def _keys(*prefixes: str) -> frozenset[str]:
    return frozenset(key for key in SETTINGS_BY_KEY if key.startswith(prefixes))


NODE = SettingScope(frozenset(SETTINGS_BY_KEY), _check_node)
"""All settings, for ``serve`` and ``config``."""

DATABASE_CONNECTIONS = SettingScope(
    _keys("database.")
    - _keys(
        "database.reader.",
        "database.auto_migrate",
        "database.max_data_per_write",
        "database.watch_buffer_size",
        "database.garbage_collection.",
        "database.history.",
    ),
    check_database,
)
"""The settings for connections to the writer, for commands that work on the database without a node."""
