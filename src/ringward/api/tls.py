"""Encrypts the listeners, and loads renewed certificate files without a restart.

A task reads the files every few seconds. Handshakes use what it read last, so none of them touches a disk, and open
connections continue. If new files cannot be used, the old certificate stays and the reason is logged.

gRPC asks for the certificate at each handshake. For HTTP one SSLContext lives as long as the listener and passes each
handshake to a context made of the newest files. Loading them into the context in use would be shorter, but could leave
it with half a pair, and could not remove a client CA.

Files are checked here, because gRPC only logs what it cannot use, and ssl asks the terminal for a password.
"""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import structlog
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key
from cryptography.x509 import Certificate, load_pem_x509_certificates

from ringward.api.settings import TlsSettings
from ringward.model.errors import Misconfigured
from ringward.text.encoding import decode_text

CertificateSubscriber = Callable[[bytes, bytes, bytes | None], None]
"""Takes certificates, key and client CA, all in PEM."""

log = structlog.get_logger(__name__)

_MAX_BYTES = 1024 * 1024


class ListenerTls:
    """The TLS state of one listener: the last usable contents of its certificate files.

    The constructor raises Misconfigured, naming the file, if they cannot be used.

    Attributes:
        reload_error: Why the files could not be used when they were last read; empty if they could.
    """

    def __init__(self, settings: TlsSettings) -> None:
        self._settings = settings
        self._identity = Identity.read(settings)
        self._context = _ssl_context(settings, self._identity)
        self.reload_error = ""
        self._subscribers: list[CertificateSubscriber] = []
        _warn_if_expired(settings, self._identity)

    def __repr__(self) -> str:
        return f"<ListenerTls {self._settings.cert} until {self._identity.expires:%Y-%m-%d}>"

    @property
    def expires(self) -> datetime:
        """When the current certificate expires."""
        return self._identity.expires

    @property
    def identity(self) -> Identity:
        """The certificates in use."""
        return self._identity

    def subscribe(self, subscriber: CertificateSubscriber) -> None:
        """Pass the certificates, the key and the client CA, if any, to a listener: now and whenever they change.

        The listener raises ValueError for what it cannot use. That becomes Misconfigured now, and a line in the log
        later.
        """
        self._notify(self._identity, subscriber)
        self._subscribers.append(subscriber)

    def _notify(self, identity: Identity, subscriber: CertificateSubscriber) -> None:
        try:
            subscriber(identity.cert, identity.key, identity.client_ca)
        except ValueError as error:
            raise Misconfigured(f"cannot use the certificate {self._settings.cert}: {error}") from error

    def http_context(self) -> ssl.SSLContext:
        """Return a context for an HTTP listener that always uses the newest files."""

        def hand_over(connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
            connection.context = self._context

        context = _ssl_context(self._settings, self._identity)
        context.sni_callback = hand_over  # called whether or not the client names a server
        return context

    async def follow_files(self) -> None:
        """Reload the files at intervals, until cancelled."""
        while True:
            await asyncio.sleep(self._settings.check_interval_s)
            try:
                await self.reload()
            except Exception as error:
                # This task must survive; the listener keeps its current certificate.
                self.reload_error = f"internal error ({type(error).__name__})"
                log.exception("looking at the certificate files failed", exc_info=error)

    async def reload(self) -> None:
        """Use the files if they have changed, or log why they cannot be used, once for each reason."""
        try:
            identity, context = await asyncio.to_thread(self._load)
            if identity != self._identity:
                for subscriber in self._subscribers:
                    self._notify(identity, subscriber)
        except Misconfigured as error:
            if self.reload_error != str(error):
                self.reload_error = str(error)
                log.error("the new certificate files cannot be used; the old stay", error=str(error))  # noqa: TRY400
            return
        self.reload_error = ""
        if identity != self._identity:
            self._identity = identity
            self._context = context
            log.info("the certificate was renewed", file=str(self._settings.cert), expires=str(identity.expires))
            _warn_if_expired(self._settings, identity)

    def _load(self) -> tuple[Identity, ssl.SSLContext]:
        identity = Identity.read(self._settings)
        is_known = identity == self._identity
        return identity, self._context if is_known else _ssl_context(self._settings, identity)


def _ssl_context(settings: TlsSettings, identity: Identity) -> ssl.SSLContext:
    """Return a context for a validated identity.

    It also needs the settings, because ssl loads the certificate and the key only from files.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    try:
        with _pem_files(settings, identity) as (cert, key):
            context.load_cert_chain(cert, key, password=lambda: "")
        if identity.client_ca is not None:
            context.load_verify_locations(cadata=identity.client_ca.decode("ascii", "ignore"))
            context.verify_mode = ssl.CERT_REQUIRED
            context.options |= ssl.OP_NO_TICKET  # a resumed session would not be asked for its certificate again
            context.num_tickets = 0
    except (OSError, ValueError) as error:  # SSLError is an OSError
        raise Misconfigured(f"cannot use the certificate {settings.cert} with {settings.key}: {error}") from error
    return context


@contextmanager
def _pem_files(settings: TlsSettings, identity: Identity) -> Iterator[tuple[Path, Path]]:
    """Yield files with the identity's certificate and key.

    These are the configured files, or temporary copies if their bytes differ, as with byte-order marks.
    """
    if (settings.cert.read_bytes(), settings.key.read_bytes()) == (identity.cert, identity.key):
        yield settings.cert, settings.key
        return
    with TemporaryDirectory() as folder:  # readable only by this user
        cert = Path(folder, "tls.crt")
        key = Path(folder, "tls.key")
        cert.write_bytes(identity.cert)
        key.write_bytes(identity.key)
        yield cert, key


def _warn_if_expired(settings: TlsSettings, identity: Identity) -> None:
    if identity.expires <= datetime.now(UTC):
        log.warning("the certificate has expired", file=str(settings.cert), expired=str(identity.expires))


class Validity(NamedTuple):
    """The period in which a certificate is valid."""

    start: datetime
    end: datetime


@dataclass(frozen=True, slots=True)
class Identity:
    """A listener's certificate and key, and the CA of its clients, in PEM.

    The repr shows no key.

    Attributes:
        authorities: The validity of the "intermediate CA" that issued the certificate, and of the "client CA", if the
            files have them.
    """

    cert: bytes = field(repr=False)
    key: bytes = field(repr=False)
    client_ca: bytes | None = field(repr=False)
    validity: Validity
    authorities: Mapping[str, Validity] = field(compare=False)

    @property
    def expires(self) -> datetime:
        """When the certificate expires."""
        return self.validity.end

    @classmethod
    def read(cls, settings: TlsSettings) -> Identity:
        """Read and validate the files.

        Raises Misconfigured, naming the file, if they cannot be used. An expired certificate is read like any other:
        the caller decides whether to use it.
        """
        cert = _read(settings.cert)
        key = _read(settings.key)
        leaf, *chain = _certificates(settings.cert, cert)
        if _public_bytes(leaf) != _public_bytes(_private_key(settings.key, key)):
            raise Misconfigured(f"the key {settings.key} does not belong to the certificate {settings.cert}")
        client_ca = _read(settings.client_ca) if settings.client_ca is not None else None
        authorities = {}
        # Only the direct issuer, unless it is a root: clients may have their own versions of the others.
        if issuers := [each for each in chain if each.subject == leaf.issuer and each.issuer != each.subject]:
            authorities["intermediate CA"] = _latest_validity(issuers)
        if settings.client_ca is not None and client_ca is not None:
            authorities["client CA"] = _latest_validity(_certificates(settings.client_ca, client_ca))
        return cls(cert, key, client_ca, _latest_validity([leaf]), authorities)


def read_certificates(path: Path) -> Sequence[Certificate]:
    """Return the certificates in a PEM file.

    Raises Misconfigured, naming the file, if it cannot be read or has none.
    """
    return _certificates(path, _read(path))


def _latest_validity(certificates: Sequence[Certificate]) -> Validity:
    """Return the validity that ends last, since a file may keep a replaced certificate beside its successor."""
    latest = max(certificates, key=lambda each: each.not_valid_after_utc)
    return Validity(latest.not_valid_before_utc, latest.not_valid_after_utc)


def _read(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            text = file.read(_MAX_BYTES + 1)
    except OSError as error:
        reason = os.strerror(error.errno or 0).lower()
        raise Misconfigured(f"cannot read {path}: {reason}") from error
    if len(text) > _MAX_BYTES:
        raise Misconfigured(f"{path} is longer than {_MAX_BYTES} bytes")
    try:
        return decode_text(text).encode()
    except ValueError as error:
        raise Misconfigured(f"{path} is not in PEM form, since it is {error}") from error


def _certificates(path: Path, text: bytes) -> list[Certificate]:
    try:
        return load_pem_x509_certificates(text)
    except ValueError as error:
        raise Misconfigured(f"{path} holds no certificate in PEM form") from error


def _private_key(path: Path, text: bytes) -> PrivateKeyTypes:
    try:
        return load_pem_private_key(text, password=None)
    except TypeError as error:  # cryptography's error for a key that needs a password
        raise Misconfigured(
            f"the key {path} is encrypted; give one without a password, readable by the node only"
        ) from (error)
    except (ValueError, UnsupportedAlgorithm) as error:
        raise Misconfigured(f"{path} holds no private key in PEM form") from error


def _public_bytes(owner: Certificate | PrivateKeyTypes) -> bytes:
    return owner.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
