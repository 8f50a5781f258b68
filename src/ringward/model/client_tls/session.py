"""Provides a session of ``requests`` whose TLS connections use ``client_context``."""

from __future__ import annotations

from typing import Any

import requests
from requests.adapters import HTTPAdapter
from urllib3.connection import HTTPSConnection

from ringward.model.client_tls import client_context


class HttpsSession(requests.Session):
    """A session that accepts the same certificates as the node's other connections."""

    def __init__(self) -> None:
        super().__init__()
        self.mount("https://", _HttpsAdapter())


class _HttpsAdapter(HTTPAdapter):
    def cert_verify(self, conn: Any, url: str, verify: Any, cert: Any) -> None:
        super().cert_verify(conn, url, verify, cert)
        # ``conn`` is a pool. That of a SOCKS proxy has to keep its own class.
        if conn.ConnectionCls is HTTPSConnection:
            conn.ConnectionCls = _HttpsConnection


class _HttpsConnection(HTTPSConnection):
    def connect(self) -> None:
        # A context that all connections shared would go on trusting a CA that was removed from the file.
        self.ssl_context = client_context(cafile=self.ca_certs, capath=self.ca_cert_dir)
        self.ssl_context.post_handshake_auth = True  # as in urllib3's own context
        super().connect()
