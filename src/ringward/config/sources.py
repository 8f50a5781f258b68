"""Reads settings as text from flags, environment variables and configuration files.

Values are parsed later, in ``loading.py``, once it is known which source wins.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from ringward.config.setting import ValueKind
from ringward.config.settings_table import SETTINGS, SETTINGS_BY_KEY, UNUSED_KEYS
from ringward.model.errors import InvalidRequest
from ringward.model.suggestions import KEY_CUTOFF, closest_name, suggestion
from ringward.text.encoding import decode_text
from ringward.text.limits import read_limited
from ringward.text.located_yaml import YamlList, YamlMap, YamlNode, YamlScalar, read_yaml

ENV_PREFIX = "RINGWARD_"
COMPATIBLE_ENV_PREFIX = "PERMIFY_"

TOKEN_VARIABLE = "RINGWARD_TOKEN"  # noqa: S105 - a name; a token on the command line shows in the list of processes
TARGET_VARIABLES = {
    name: ENV_PREFIX + name.upper()
    for name in ("address", "tenant", "context", "tls", "tls_ca", "tls_cert", "tls_key", "tls_name", "timeout")
}
"""The variables that choose whom a command calls and how, by the option that each stands for."""

SYNC_DATABASE_VARIABLE = "RINGWARD_SYNC_DATABASE"  # its password would show in the list of processes too

_CLIENT_VARIABLES = (TOKEN_VARIABLE, SYNC_DATABASE_VARIABLE, *TARGET_VARIABLES.values())
_BUILD_VARIABLES = ("RINGWARD_NATIVE", "RINGWARD_TAG")  # of setup.py and deploy/compose.yaml
# These variables have our prefix but are not settings of a node. They are not reported as unknown.
_NO_SETTINGS = (*_CLIENT_VARIABLES, *_BUILD_VARIABLES)


class RawSetting(NamedTuple):
    """The text of a setting, and its place: a flag, a variable, or a line of a file."""

    text: str | tuple[str, ...]
    place: str


@dataclass(slots=True)
class SourceSettings:
    """The settings of one source by key, with the problems and warnings found while reading it.

    Attributes:
        unknown: The names of the variables that are reported as unknown.
        blank: The places of the settings and sections that the source names without a value, by key.
    """

    given: dict[str, RawSetting] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)
    blank: dict[str, str] = field(default_factory=dict)


def from_flags(flags: Mapping[str, Sequence[str]]) -> SourceSettings:
    """Return the settings on the command line; a repeated flag adds to a list, and replaces any other value."""
    given: dict[str, RawSetting] = {}
    for key, texts in flags.items():
        if texts:
            setting = SETTINGS_BY_KEY[key]
            text = ",".join(texts) if setting.kind is ValueKind.LIST else texts[-1]
            given[key] = RawSetting(text, f"--{setting.flag_name}")
    return SourceSettings(given)


def from_environment(environment: Mapping[str, str]) -> SourceSettings:
    """Return the settings in ``RINGWARD_…`` variables, or else in ``PERMIFY_…`` ones.

    An empty variable counts as not set. An unknown RINGWARD_ name is a problem. An unknown PERMIFY_ name is only a
    warning, since it may be meant for Permify, unless it is about authentication. The variables that Kubernetes sets
    for Services are ignored.
    """
    readings = SourceSettings()
    key_of = {setting.env_suffix: setting.key for setting in SETTINGS}
    # RINGWARD_ comes last, so that it overwrites PERMIFY_.
    for prefix in (COMPATIBLE_ENV_PREFIX, ENV_PREFIX):
        for name in sorted(environment):
            if not name.startswith(prefix):
                continue
            suffix = name.removeprefix(prefix)
            text = environment[name]
            if name in _NO_SETTINGS or _is_service_link(suffix, text):
                continue
            is_about_authentication = suffix.startswith("AUTH")
            if suffix in key_of and text.strip():
                readings.given[key_of[suffix]] = RawSetting(text, name)
            elif suffix in key_of:
                readings.blank[key_of[suffix]] = name
            elif text.strip() or is_about_authentication:
                complaint = f"{name}: unknown environment variable{_suggested_variable(prefix, suffix)}"
                readings.unknown.append(name)
                is_problem = prefix == ENV_PREFIX or is_about_authentication
                (readings.problems if is_problem else readings.warnings).append(complaint)
    return readings


def _suggested_variable(prefix: str, suffix: str) -> str:
    """Return a "did you mean" hint for an unknown variable, or an empty string.

    Names are compared without their prefix, which would make any two short ones similar.
    """
    of_commands = [name.removeprefix(prefix) for name in _CLIENT_VARIABLES if name.startswith(prefix)]
    known = [*of_commands, *(setting.env_suffix for setting in SETTINGS)]
    closest = closest_name(suffix.upper(), known, cutoff=0.5)
    return f"; did you mean {prefix}{closest}?" if closest else ""


_SERVICE_LINK = re.compile(
    r"(.+_)?(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)", re.ASCII
)
_SERVICE_PORT = re.compile(r"(.+_)?PORT")
_SERVICE_ADDRESS = re.compile(r"(tcp|udp|sctp)://")


def _is_service_link(suffix: str, text: str) -> bool:
    """Return whether Kubernetes set this variable for a Service, such as RINGWARD_PORT=tcp://10.0.0.1:3478.

    A Service called ringward-http has RINGWARD_HTTP_PORT, which is a setting too: the value tells them apart.
    """
    if _SERVICE_PORT.fullmatch(suffix) and _SERVICE_ADDRESS.match(text):
        return True
    return _SERVICE_LINK.fullmatch(suffix) is not None


def from_file(path: Path, used: Collection[str] = SETTINGS_BY_KEY.keys()) -> SourceSettings:
    """Return the settings in a YAML file, whose nested keys may be in any case.

    A file that cannot be read is reported as one problem.

    Args:
        used: The keys of the settings to read. An unknown key is only a warning if its section has none of them.
    """
    try:
        root = read_yaml(decode_text(read_limited(path)), name=str(path))
    except InvalidRequest as error:
        return SourceSettings(problems=[str(error)])
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        return SourceSettings(problems=[f"{path}: cannot read the configuration file: {reason}"])
    if _is_empty(root):
        return SourceSettings(warnings=[f"{path}: has no settings"])
    reader = _ConfigFileReader(path, used)
    reader.read_section("", root, line=1)
    return reader.readings


class _ConfigFileReader:
    """Collects the settings in the sections of a file."""

    def __init__(self, path: Path, used: Collection[str]) -> None:
        self.readings = SourceSettings()
        self._used = used
        self._path = path

    def read_section(self, prefix: str, node: YamlNode, *, line: int) -> None:
        if _is_empty(node):
            self.readings.blank[prefix.removesuffix(".")] = f"{self._path}:{line}"
            return
        if not isinstance(node, YamlMap):
            if self._uses_section(prefix):
                self._complain(line, f"{prefix.removesuffix('.') or 'the file'}: expected a section with keys")
            return
        for name, entry in node.entries.items():
            self._read_entry(prefix + name.lower(), entry, line=node.lines[name])

    def _read_entry(self, key: str, node: YamlNode, *, line: int) -> None:
        if key in SETTINGS_BY_KEY:
            if key in self._used:
                self._read_setting(key, node, line=line)
        elif key in UNUSED_KEYS:
            if not _is_empty(node) and self._uses_section(_section_of(key)):
                self.readings.warnings.append(f"{self._path}:{line}: {key}: nothing reads this key")
        elif any(known.startswith(f"{key}.") for known in SETTINGS_BY_KEY):
            self.read_section(f"{key}.", node, line=line)
        else:
            # In a section that is used, the key may be a misspelling of a setting that the command needs.
            found = self.readings.problems if self._uses_section(_section_of(key)) else self.readings.warnings
            found.append(f"{self._path}:{line}: {key}: unknown key{_suggested_key(key)}")

    def _uses_section(self, prefix: str) -> bool:
        return any(key.startswith(prefix) for key in self._used)

    def _read_setting(self, key: str, node: YamlNode, *, line: int) -> None:
        place = f"{self._path}:{line}"
        match node:
            case YamlScalar(value=None):
                self.readings.blank[key] = place
            case YamlScalar():
                self._store(key, RawSetting(node.text, place))
            case YamlList() if all(isinstance(item, YamlScalar) for item in node.items):
                items = tuple(item.text for item in node.items if isinstance(item, YamlScalar))
                self._store(key, RawSetting(items, place))
            case _:
                self._complain(line, f"{key}: expected a value, not a section")

    def _store(self, key: str, setting: RawSetting) -> None:
        """Store a setting, and warn if the file has set it before.

        YAML refuses a repeated key, but not one that is repeated in another case or with dots.
        """
        if earlier := self.readings.given.get(key):
            self.readings.warnings.append(f"{earlier.place}: {key}: ignored, since {setting.place} sets it again")
        self.readings.given[key] = setting

    def _complain(self, line: int, complaint: str) -> None:
        self.readings.problems.append(f"{self._path}:{line}: {complaint}")


def _is_empty(node: YamlNode) -> bool:
    return isinstance(node, YamlScalar) and node.value is None


def _section_of(key: str) -> str:
    """Return the innermost known section that a key is in, with a final dot; empty if there is none."""
    prefixes = (key[: dot.end()] for dot in re.finditer(r"\.", key))
    return max((each for each in prefixes if any(known.startswith(each) for known in SETTINGS_BY_KEY)), default="")


def _suggested_key(key: str) -> str:
    """Return a "did you mean" hint from the keys of the same section, or else from all keys and flags."""
    depth = key.count(".") + 1
    section = key.rpartition(".")[0]
    beside = {".".join(known.split(".")[:depth]) for known in SETTINGS_BY_KEY if known.startswith(section)}
    if found := suggestion(key, beside):
        return found
    names = {name: known for known in SETTINGS for name in (known.key, known.flag_name.replace("-", "_"))}
    closest = closest_name(key, names, cutoff=KEY_CUTOFF)
    return f"; did you mean {names[closest].key}?" if closest else ""
