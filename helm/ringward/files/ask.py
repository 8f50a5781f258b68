"""Tests a release over REST for `helm test`.

Usage: ask.py URL

Environment:
    TENANT: A tenant to create, write to, check and delete. Without it, only the health check runs.
    TOKENS: Preshared keys, separated by commas. The first is sent.
    TLS: A folder with the release's CA (ca.crt) and the client certificate (tls.crt, tls.key).
    WAIT_SECONDS: How long to try to connect, 30 by default. A network policy admits a new pod only after a moment.
"""

import json
import os
import ssl
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

SCHEMA = "entity user {}\nentity document {\n  relation owner @user\n  permission edit = owner\n}\n"


def tls_of(folder: Path) -> ssl.SSLContext:
    """Return a TLS context for the certificates in a folder; without ca.crt it trusts the system's CAs."""
    ca = folder / "ca.crt"
    trusted = ssl.create_default_context(cafile=str(ca) if ca.exists() else None)
    trusted.load_cert_chain(folder / "tls.crt", folder / "tls.key")
    return trusted


class Release:
    """A REST client of the release under test."""

    def __init__(self, url: str, token: str, tls: ssl.SSLContext | None, *, wait_s: float) -> None:
        self._url = url
        self._headers = {"content-type": "application/json"} | ({"authorization": f"Bearer {token}"} if token else {})
        self._tls = tls
        self._wait_until = time.monotonic() + wait_s

    def ask(self, path: str, body: object = None, method: str = "") -> dict[str, object]:
        """Send a request and return its JSON response; exit with the path and the error if it fails."""
        sent = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self._url + path, sent, self._headers, method=method or None)
        try:
            with urllib.request.urlopen(request, timeout=10, context=self._tls) as answer:
                said: dict[str, object] = json.loads(answer.read() or b"{}")
                return said
        except urllib.error.HTTPError as error:
            sys.exit(f"{path}: {error.code} {error.read().decode(errors='replace')}")
        except urllib.error.URLError as error:
            is_shut_out = isinstance(error.reason, ConnectionRefusedError | TimeoutError)
            if not is_shut_out or time.monotonic() > self._wait_until:
                sys.exit(f"{path}: {error}")
        except OSError as error:
            sys.exit(f"{path}: {error}")
        time.sleep(0.5)
        return self.ask(path, body, method)

    def decides(self, tenant: str) -> None:
        """Write to a new tenant, run two checks and delete it; exit if a verdict is wrong."""
        self.ask("/v1/tenants/create", {"id": tenant, "name": tenant})
        try:
            self.ask(f"/v1/tenants/{tenant}/schemas/write", {"schema": SCHEMA})
            document = {"type": "document", "id": "1"}
            owner = {"entity": document, "relation": "owner", "subject": {"type": "user", "id": "ann"}}
            self.ask(f"/v1/tenants/{tenant}/data/write", {"metadata": {}, "tuples": [owner]})
            for user, expected in (("ann", "CHECK_RESULT_ALLOWED"), ("ben", "CHECK_RESULT_DENIED")):
                question = {
                    "metadata": {"depth": 20},
                    "entity": document,
                    "permission": "edit",
                    "subject": {"type": "user", "id": user},
                }
                can = self.ask(f"/v1/tenants/{tenant}/permissions/check", question)["can"]
                if can != expected:
                    sys.exit(f"may {user} edit the document? expected {expected}, got {can}")
        finally:
            self.ask(f"/v1/tenants/{tenant}", method="DELETE")


def main() -> None:
    """Run the test; exit with 1 and a message if it fails."""
    folder = os.environ.get("TLS", "")
    tenant = os.environ.get("TENANT", "")
    token = os.environ.get("TOKENS", "").partition(",")[0]
    wait_s = float(os.environ.get("WAIT_SECONDS", "30"))
    release = Release(sys.argv[1], token, tls_of(Path(folder)) if folder else None, wait_s=wait_s)
    print("health:", release.ask("/healthz"))
    if tenant:
        release.decides(tenant)
        print("a document was written to, and both checks are right")


if __name__ == "__main__":
    main()
