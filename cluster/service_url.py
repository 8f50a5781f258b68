"""Parses URLs of external services, such as ``--distributed-address``, and shows them without their secrets."""

from __future__ import annotations

import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import unquote

from ringward.model.client_tls import client_context
from ringward.model.errors import Misconfigured
from ringward.text.encoding import decode_text


@dataclass(frozen=True, slots=True)
class ServiceUrl:
    """The parts of a URL ``scheme://user:password@authority/path?option=value&…``.

    All but the scheme may be empty. Percent-encoding has been decoded. User and password end at the last ``@``.

    Attributes:
        shown: The URL without user, password and options. ``str`` and ``repr`` show nothing else.
        path: Without the leading slash.
    """

    shown: str
    scheme: str = field(repr=False)
    authority: str = field(repr=False)
    path: str = field(repr=False)
    options: Mapping[str, str] = field(repr=False)
    user: str = field(repr=False)
    password: str = field(repr=False)

    def __str__(self) -> str:
        return self.shown

    @classmethod
    def parse(cls, text: str) -> ServiceUrl:
        """Parse a URL.

        Raises Misconfigured if it is invalid. The message shows the URL without its secrets.
        """
        shown = shown_form(text)
        match = _URL.fullmatch(text)
        if match is None:
            raise Misconfigured(f"{shown!r}: expected scheme://address; ? and # in a password are written %3F and %23")
        user, _, password = (match["user"] or "").partition(":")
        return cls(
            shown=shown,
            scheme=match["scheme"].lower(),
            authority=match["authority"],
            path=unquote((match["path"] or "").removeprefix("/")),
            options=_options(match["query"], shown),
            user=unquote(user),
            password=unquote(password),
        )

    def refusal(self, reason: str) -> Misconfigured:
        """Return the error to raise if this URL can't be used; the reason must contain no secret."""
        return _refusal(self.shown, reason)

    def allow_only(self, *names: str) -> None:
        """Raise Misconfigured if the URL has an option other than these."""
        for name in self.options:
            if name not in names:
                raise self.refusal(
                    f"unknown option {name!r}; {'known: ' + ', '.join(names) if names else 'it has none'}"
                )

    def choice(self, name: str, *values: str) -> str:
        """Return the value of an option, by default the first of ``values``.

        Raises Misconfigured if it is none of them.
        """
        value = self.options.get(name, values[0])
        if value not in values:
            raise self.refusal(f"{name} is {value!r}; expected {' or '.join(values)}")
        return value

    def ca(self) -> str:
        """Return the path in the option ``ca``; empty without the option.

        Raises Misconfigured if the option is empty, as after an unset variable, which must not mean the system's CAs.
        """
        if self.options.get("ca") == "":
            raise self.refusal("ca is empty; name the file with the server's CA, or remove the option")
        return self.options.get("ca", "")

    def address(self, text: str, *, port: int | None = None) -> tuple[str, int]:
        """Split ``host:port``, a part of this URL, into host and port.

        An IPv6 address is returned without its brackets. Raises Misconfigured if the text is not an address.

        Args:
            port: The default port. If None, the text must have one.
        """
        match = _ADDRESS.fullmatch(text)
        if match is None or (match["port"] is None and port is None):
            raise self.refusal(f"expected host:port, got {text!r}")
        number = int(match["port"] or port or 0)
        if not 0 < number < 1 << 16:
            raise self.refusal(f"expected a port from 1 to 65535, got {text!r}")
        return match["host"].strip("[]"), number


def tls_context(ca: str, *, shown: str) -> ssl.SSLContext:
    """Return a context that trusts only the CAs in a file, or the system's if the path is empty.

    Raises Misconfigured if the file can't be read.

    Args:
        shown: Names the service in the error.
    """
    if not ca:
        return client_context()
    try:
        # ssl takes only ASCII, but the comments between certificates may have other characters.
        return client_context(cadata=decode_text(Path(ca).read_bytes()).encode("ascii", "ignore").decode())
    except (OSError, ValueError) as error:
        raise Misconfigured(f"{shown}: the CA in {ca!r} cannot be read: {error}") from error


def shown_form(text: str) -> str:
    """Return a text that may be a URL, without user, password and options."""
    scheme, head, has_query, tail = _PARTS.fullmatch(text).groups()  # type: ignore[union-attr]  # any text has these
    # A password may contain "?" or "#", so an "@" after them may end the password. If in doubt, show nothing.
    if "@" in tail:
        return f"{scheme}…"
    return f"{scheme}{head.rpartition('@')[2]}{'?…' if has_query else ''}"


def joined_address(host: str, port: int) -> str:
    """Return ``host:port``, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


# For ``shown_form``: the scheme with "://", the text up to the first "?" or "#", that character, and the rest.
_PARTS = re.compile(r"((?:[A-Za-z][A-Za-z0-9+.-]*://)?)([^?#]*)([?#]?)(.*)", re.DOTALL)
_URL = re.compile(
    r"(?P<scheme>[A-Za-z][A-Za-z0-9+.-]*)://(?:(?P<user>[^?#]*)@)?(?P<authority>[^/?#@]*)(?P<path>/[^?#@]*)?"
    r"(?:\?(?P<query>[^#]*))?"
)
_ADDRESS = re.compile(r"(?P<host>[A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.]+\])(?::(?P<port>[0-9]{1,5}))?", re.ASCII)
_OPTION = re.compile(r"(?P<name>[a-z_]+)=(?P<value>.*)", re.DOTALL)


def _options(query: str | None, shown: str) -> Mapping[str, str]:
    options: dict[str, str] = {}
    for text in query.split("&") if query else ():
        match = _OPTION.fullmatch(text)
        if match is None:
            # The message does not quote the text, which may be part of a key.
            raise _refusal(shown, "an option is not of the form name=value; write & in a value as %26")
        if match["name"] in options:
            raise _refusal(shown, f"the option {match['name']!r} is given twice")
        options[match["name"]] = unquote(match["value"])
    return options


def _refusal(shown: str, reason: str) -> Misconfigured:
    return Misconfigured(f"{shown}: {reason}")
