"""Makes the options that protect a connection to PostgreSQL take effect, or refuses them.

The driver passes over some of libpq's options and variables without a word, and connects with less protection than the
user asked for. Each option is judged where it counts: in the address, else in the service file, else in its variable.
No message quotes a value.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from ringward.storage.postgres.pool.uri_options import LayeredOptions


class _UnsupportedOption(NamedTuple):
    """An option of libpq that the driver lacks.

    Attributes:
        harmless: The values that demand nothing.
    """

    feature: str
    instead: str
    harmless: tuple[str, ...] = ()


_VERIFY = "set sslmode=verify-full to verify the server"

UNSUPPORTED = {
    "channel_binding": _UnsupportedOption("channel binding", _VERIFY, ("disable", "prefer")),
    "gssencmode": _UnsupportedOption("GSSAPI encryption", _VERIFY, ("disable", "prefer")),
    "require_auth": _UnsupportedOption("a check of the authentication method", _VERIFY),
    "requirepeer": _UnsupportedOption("a check of the server's user", "restrict who may write to the socket's folder"),
    "requiressl": _UnsupportedOption("TLS in an obsolete form", "set sslmode=require", ("0",)),
    "sslcertmode": _UnsupportedOption("a check of the client certificate's use", _VERIFY, ("allow",)),
    "sslcrldir": _UnsupportedOption("a folder of revocation lists", "name one file with all lists as sslcrl"),
}

_AUTHORITY_FILES = (
    "/etc/ssl/certs/ca-certificates.crt",  # Debian, Alpine
    "/etc/pki/tls/certs/ca-bundle.crt",  # Fedora
    "/etc/ssl/cert.pem",  # macOS
)


def protecting_options(layers: LayeredOptions) -> Mapping[str, str]:
    """Return the options that the driver needs in place of the given ones to protect the connection as asked.

    Raises:
        ValueError: The connection cannot be protected as asked. The message says what to change.
    """
    _ensure_supported(layers)
    if _trusts_public_authorities(layers):
        return {"sslmode": "verify-full", "sslrootcert": _public_authorities()}
    _ensure_files_are_used(layers)
    return {}


def _ensure_supported(layers: LayeredOptions) -> None:
    # The service's sslmode would be lost with it.
    if os.environ.get("PGSERVICE") and not layers.in_query.get("service"):
        raise ValueError("PGSERVICE is not read; name the service in the address, as service=NAME, or unset PGSERVICE")
    for name, option in UNSUPPORTED.items():
        if layers.first(name) not in ("", *option.harmless):
            raise ValueError(
                f"{layers.source_of(name)} asks for {option.feature}, which Ringward does not support;"
                f" remove it, and {option.instead}"
            )


def _trusts_public_authorities(layers: LayeredOptions) -> bool:
    """Return whether the system's certificate authorities verify the server, which the driver has no option for.

    As in libpq, sslrootcert=system implies verify-full and allows no other mode: anybody can get a certificate from
    these authorities, so only the host's name proves anything. As in pgx, verify-full trusts them too if no other
    authority is configured.
    """
    mode = layers.first("sslmode")
    roots = layers.first("sslrootcert")
    if roots != "system":
        return mode == "verify-full" and not roots and not _has_own_authorities()
    # An address that asks for verification overrides a weaker mode from elsewhere.
    if layers.in_query.get("sslrootcert"):
        mode = layers.in_query.get("sslmode", "")
    if mode not in ("", "verify-full"):
        raise ValueError(
            f"expected sslmode to be verify-full, since {layers.source_of('sslrootcert')} is system;"
            f" change or remove {layers.source_of('sslmode')}"
        )
    return True


def _ensure_files_are_used(layers: LayeredOptions) -> None:
    """Refuse a CA or a revocation list that the driver would not read, unless TLS is turned off explicitly."""
    mode = layers.first("sslmode")
    if mode in ("", "allow", "prefer"):
        unused = ["sslrootcert", "sslcrl"]
    elif mode == "require" and not layers.first("sslrootcert") and not _has_own_authorities():
        unused = ["sslcrl"]
    else:
        return
    for name in unused:
        if layers.first(name):
            raise ValueError(f"{layers.source_of(name)} has no effect, since no certificate is verified; {_VERIFY}")


def _has_own_authorities() -> bool:
    """Return whether the driver will find certificate authorities where libpq looks for them by default."""
    try:
        Path("~/.postgresql/root.crt").expanduser().stat()  # exists() hides all errors
    except OSError as error:  # public authorities must not stand in for a file that is only unreadable
        return not isinstance(error, FileNotFoundError | NotADirectoryError)
    return True


def _public_authorities() -> str:
    for file in (ssl.get_default_verify_paths().cafile, *_AUTHORITY_FILES):
        if file and Path(file).is_file():
            return file
    raise ValueError("this system has no file of public certificate authorities; name one as sslrootcert")
