"""Creates the TLS contexts of outgoing connections, which verify a server's chain and name.

Python's default context also demands extensions that libpq, redis-cli, curl and Go don't, such as an
authority key identifier, or a key usage in the CA. Many private certificates lack them, among them those of managed
services, which their users cannot replace. So no code here connects with a default context.

asyncpg and gRPC create contexts of their own, which make no such demands. session.py gives the context to
``requests``; it is a module of its own because that library takes long to import.
"""

from __future__ import annotations

import ssl


def client_context(
    *, cafile: str | None = None, capath: str | None = None, cadata: str | None = None
) -> ssl.SSLContext:
    """Return a context that trusts the given CAs, or the system's if none are given.

    The arguments and errors are those of ``SSLContext.load_verify_locations``.
    """
    if cadata == "":  # ssl would trust the system's CAs
        raise ValueError("the file is empty")
    context = ssl.create_default_context(cafile=cafile, capath=capath, cadata=cadata)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
