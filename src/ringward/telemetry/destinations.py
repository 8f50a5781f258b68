"""Turns the settings of an exporter into an address, a protocol and headers, and checks them before a node starts.

The protocols are OTLP over HTTP or gRPC, and for traces also Zipkin's JSON. Jaeger and SigNoz accept OTLP.
Source: OpenTelemetry protocol exporter, "Configuration options".
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from importlib.util import find_spec
from urllib.parse import SplitResult, urlsplit

from ringward.version import install_command


class Signal(Enum):
    """A kind of telemetry, with its name in OTLP's paths as the value."""

    TRACES = "traces"
    METRICS = "metrics"
    LOGS = "logs"


class Wire(Enum):
    """The protocol by which telemetry is sent."""

    OTLP_HTTP = "OTLP over HTTP"
    OTLP_GRPC = "OTLP over gRPC"
    ZIPKIN = "Zipkin's JSON over HTTP"
    GOOGLE = "OTLP over HTTP, with Google's credentials"


class BadValue(ValueError):
    """An exporter setting has an unusable value.

    Attributes:
        name: The setting's key within the signal's group, such as ``endpoint``.
    """

    def __init__(self, name: str, problem: str) -> None:
        super().__init__(problem)
        self.name = name


@dataclass(frozen=True, slots=True)
class ExporterValues:
    """The raw values of an exporter's settings, which ``config/settings_table.py`` describes."""

    exporter: str
    endpoint: str
    is_insecure: bool
    urlpath: str
    headers: Sequence[str] = field(repr=False)
    protocol: str = "http"


@dataclass(frozen=True, slots=True)
class Destination:
    """Where and how one signal is sent.

    Attributes:
        address: ``host:port`` for gRPC, else a URL.
        headers: The headers to send, with names in lower case.
        project: The Google Cloud project, for GOOGLE only; empty to take it from the environment.
        credentials_file: The file of credentials, for GOOGLE only; empty to take them from the environment.
    """

    wire: Wire
    address: str
    is_encrypted: bool
    headers: Mapping[str, str] = field(repr=False)
    project: str = ""
    credentials_file: str = ""

    @classmethod
    def of(cls, signal: Signal, given: ExporterValues) -> Destination:
        """Return the destination of a signal, or raise BadValue for the first unusable value."""
        wire = _wire_of(signal, given)
        parts = _split(given.endpoint or (_GOOGLE_ENDPOINT if wire is Wire.GOOGLE else ""))
        if given.is_insecure and parts.scheme == "https":
            raise BadValue("insecure", f"must be false for an endpoint that begins with https, {given.endpoint!r}")
        # The endpoint's scheme says whether to encrypt. Without a scheme, encrypt unless ``insecure`` is set.
        is_encrypted = parts.scheme == "https" or not (parts.scheme or given.is_insecure)
        headers = dict(_header(item) for item in given.headers)
        if wire is Wire.OTLP_GRPC:
            if parts.path.strip("/") or given.urlpath:
                raise BadValue("urlpath", "must be empty, since gRPC has no paths; nor may the endpoint have one")
            return cls(wire, _with_port(parts, 4317), is_encrypted, headers)
        path = given.urlpath or parts.path.strip("/") or _PATHS[wire].format(signal=signal.value)
        scheme = "https" if is_encrypted else "http"
        project = credentials_file = ""
        if wire is Wire.GOOGLE:
            # These two are settings in the form of headers, and must not be sent.
            project, credentials_file = (headers.pop(name, "") for name in _GOOGLE_HEADERS)
        address = f"{scheme}://{parts.netloc}/{path.lstrip('/')}"
        return cls(wire, address, is_encrypted, headers, project, credentials_file)


_EXPORTERS = ("otlp", "otlp-http", "otlp-grpc")
_TRACE_EXPORTERS = ("zipkin", "jaeger", "signoz", "gcp")
_PROTOCOLS = {"http": Wire.OTLP_HTTP, "grpc": Wire.OTLP_GRPC}
_PATHS = {Wire.OTLP_HTTP: "v1/{signal}", Wire.ZIPKIN: "api/v2/spans", Wire.GOOGLE: "v1/{signal}"}
_GOOGLE_ENDPOINT = "https://telemetry.googleapis.com"
_GOOGLE_HEADERS = ("google-cloud-project", "google-application-credentials")  # settings, as in Permify; never sent
_HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")  # RFC 9110 §5.1


def _wire_of(signal: Signal, given: ExporterValues) -> Wire:
    exporter = given.exporter.lower() or "otlp"
    protocol = given.protocol.lower()
    if exporter == "gcp":
        return _google_wire(signal)
    known = (*_EXPORTERS, *_TRACE_EXPORTERS) if signal is Signal.TRACES else _EXPORTERS
    if exporter not in known:
        raise BadValue("exporter", f"expected one of {', '.join(known)}, got {given.exporter!r}")
    if protocol not in _PROTOCOLS:
        raise BadValue("protocol", f"expected http or grpc, got {given.protocol!r}")
    fixed = {"zipkin": Wire.ZIPKIN, "otlp-http": Wire.OTLP_HTTP, "otlp-grpc": Wire.OTLP_GRPC}
    return fixed.get(exporter, _PROTOCOLS[protocol])


def _google_wire(signal: Signal) -> Wire:
    if signal is not Signal.TRACES:
        raise BadValue(
            "exporter",
            f"gcp sends traces only, not {signal.value}; run an OpenTelemetry collector with its googlecloud exporter,"
            " and send to it by otlp",
        )
    if find_spec("google.auth") is None:
        raise BadValue("exporter", f"gcp needs Google's libraries; install them with {install_command('gcp')}")
    return Wire.GOOGLE


def _split(endpoint: str) -> SplitResult:
    """Split ``host:port`` or a URL into parts, leaving the scheme empty if none is given."""
    if not endpoint:
        raise BadValue("endpoint", "must be given, as host:port or as a URL")
    try:
        parts = urlsplit(endpoint if "://" in endpoint else f"//{endpoint}")
        is_usable = bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_usable = False
    if not is_usable or parts.scheme not in ("", "http", "https") or parts.query or parts.fragment or parts.username:
        raise BadValue("endpoint", f"expected host:port, or a URL of http or https, got {endpoint!r}")
    if re.search(r"[\s\x00-\x1f]", endpoint):
        raise BadValue("endpoint", f"expected no blanks, got {endpoint!r}")
    return parts


def _with_port(parts: SplitResult, usual: int) -> str:
    return parts.netloc if parts.port else f"{parts.netloc.rstrip(':')}:{usual}"


def _header(item: str) -> tuple[str, str]:
    """Parse ``name:value``; errors show only the name, since the value may be secret."""
    name, colon, value = (part.strip() for part in item.partition(":"))
    if not colon:
        raise BadValue("headers", "expected name:value each, got an item without a colon")
    if not _HEADER_NAME.fullmatch(name):
        raise BadValue("headers", f"expected name:value each, and {name!r} is no name of a header")
    if not (value.isascii() and value.isprintable()):
        raise BadValue("headers", f"the value of {name!r} has characters that no header may have")
    return name.lower(), value
