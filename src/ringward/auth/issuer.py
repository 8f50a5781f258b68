"""Fetches the keys of an OpenID Connect issuer over HTTP and makes them ready to verify signatures.

The issuer's answers are not trusted: sizes and times are bounded, redirects are not followed, proxies named in the
environment are not used, and an issuer reached over https must have its keys at an https address.

A key is stored under its id *and* each signature method it may be used with. So a token finds a key only if its method
belongs to the key's type, and no RSA key is ever taken for the shared secret of an HS256 token.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from hashlib import sha256
from urllib.parse import urlsplit

import aiohttp
import structlog
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from jwt import PyJWK, PyJWTError
from jwt.algorithms import AllowedPublicKeys

from ringward.auth.settings import ASYMMETRIC_METHODS, OidcSettings
from ringward.model.backoff import Backoff
from ringward.model.client_tls import client_context
from ringward.model.errors import Misconfigured, Unavailable

log = structlog.get_logger(__name__)

_MAX_BYTES = 256 * 1024
_MAX_KEYS = 100
_MIN_RSA_BITS = 2048  # RFC 7518 §3.3

_METHODS_OF: dict[tuple[object, object], frozenset[str]] = {
    ("RSA", None): frozenset({"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}),
    ("EC", "P-256"): frozenset({"ES256"}),
    ("EC", "P-384"): frozenset({"ES384"}),
    ("EC", "P-521"): frozenset({"ES512"}),
    ("OKP", "Ed25519"): frozenset({"EdDSA"}),
}

assert frozenset().union(*_METHODS_OF.values()) == ASYMMETRIC_METHODS


class Issuer:
    """Fetches the issuer's keys from where its discovery document says they are."""

    def __init__(self, session: aiohttp.ClientSession, keys_url: str) -> None:
        self._session = session
        self._keys_url = keys_url

    def __repr__(self) -> str:
        return f"<Issuer with keys at {self._keys_url}>"

    async def fetch_keys(self) -> IssuerKeys:
        """Fetch the current keys.

        Raises Unavailable, with the reason, if that fails.
        """
        try:
            return IssuerKeys.parse(await _fetch(self._session, self._keys_url))
        except ValueError as error:
            raise Unavailable(f"{self._keys_url}: {error}") from error


@asynccontextmanager
async def opened_issuer(settings: OidcSettings) -> AsyncIterator[tuple[Issuer, IssuerKeys]]:
    """Discover the issuer, and yield it with its first keys; retry with backoff while it is unreachable.

    Raises Unavailable if the last try fails, and Misconfigured if its discovery document does not match the settings.
    """
    async with aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(ssl=client_context()),
        timeout=aiohttp.ClientTimeout(total=settings.fetch_timeout_s),
        trust_env=False,
        cookie_jar=aiohttp.DummyCookieJar(),
    ) as session:
        yield await _discover_with_retries(session, settings)


async def _discover_with_retries(session: aiohttp.ClientSession, settings: OidcSettings) -> tuple[Issuer, IssuerKeys]:
    for retries in range(settings.start_tries):
        try:
            issuer = Issuer(session, await _discover(session, settings.issuer))
            return issuer, await issuer.fetch_keys()
        except Unavailable as error:
            if retries == settings.start_tries - 1:
                raise Unavailable(f"cannot start without the keys of the token issuer: {error}") from error
            log.warning("the token issuer cannot be reached yet", issuer=settings.issuer, error=str(error))
        await asyncio.sleep(Backoff(settings.start_pause_s).pause_s(retries))
    raise AssertionError("the last try returns or raises")


async def _discover(session: aiohttp.ClientSession, issuer: str) -> str:
    """Return the URL of the issuer's keys.

    Source: OpenID Connect Discovery 1.0 §4.
    """
    url = f"{issuer.rstrip('/')}/.well-known/openid-configuration"
    try:
        document = json_object(await _fetch(session, url))
    except ValueError as error:
        raise Unavailable(f"{url}: {error}") from error
    if document.get("issuer") != issuer:
        said = document.get("issuer")
        raise Misconfigured(
            f"{url}: speaks for the issuer {said!r}, not {issuer!r}; authn.oidc.issuer must be the same"
        )
    keys_url = document.get("jwks_uri")
    if not isinstance(keys_url, str) or not _may_follow(issuer, keys_url):
        raise Misconfigured(f"{url}: jwks_uri must be a URL as safe as the issuer's own, got {keys_url!r}")
    return keys_url


def _may_follow(issuer: str, url: str) -> bool:
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    schemes = ("https",) if urlsplit(issuer).scheme == "https" else ("https", "http")
    return parts.scheme in schemes and bool(parts.hostname)


async def _fetch(session: aiohttp.ClientSession, url: str) -> bytes:
    """Return the body of a 200 response.

    Raises Unavailable for any other outcome, and for a body that is too long.
    """
    try:
        async with session.get(url, allow_redirects=False, headers={"Accept": "application/json"}) as response:
            if response.status != 200:
                raise Unavailable(f"{url}: answered with status {response.status}")
            body = bytearray()
            async for chunk in response.content.iter_chunked(16 * 1024):
                body += chunk
                if len(body) > _MAX_BYTES:
                    raise Unavailable(f"{url}: the answer is longer than {_MAX_BYTES} bytes")
            return bytes(body)
    except TimeoutError as error:
        raise Unavailable(f"{url}: no answer in time") from error
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise Unavailable(f"{url}: {str(error) or type(error).__name__}") from error


@dataclass(frozen=True, slots=True)
class IssuerKeys:
    """The keys that verify an issuer's tokens, by id and signature method.

    Attributes:
        ids: The ids of the usable keys.
        fingerprint: A digest of the document; equal documents hold equal keys.
    """

    by_id_and_method: Mapping[tuple[str, str], AllowedPublicKeys]
    ids: frozenset[str]
    fingerprint: bytes

    @classmethod
    def parse(cls, document: bytes) -> IssuerKeys:
        """Parse a JWK set, skipping the keys that have no id, are for encryption, are of unknown type, or are weak.

        Shared secrets are skipped too: a secret that anyone can fetch proves nothing. Raises ValueError, with the
        reason, if no key is left or the document is not a JWK set. Source: RFC 7517 §5.
        """
        entries = json_object(document).get("keys")
        if not isinstance(entries, list):
            raise ValueError("not a JWK set: no list 'keys'")  # noqa: TRY004 - the text is at fault, not the program
        if len(entries) > _MAX_KEYS:
            raise ValueError(f"a JWK set of {len(entries)} keys; at most {_MAX_KEYS} are accepted")
        found: dict[tuple[str, str], AllowedPublicKeys] = {}
        for entry in entries:
            for name, key in _usable(entry):
                found.setdefault(name, key)
        if not found:
            raise ValueError("a JWK set without any key that could verify a signature")
        return cls(found, frozenset(key_id for key_id, _ in found), sha256(document).digest())


def json_object(text: bytes) -> dict[str, object]:
    """Parse a JSON object.

    Raises ValueError for any other text.
    """
    try:
        value = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise ValueError("not JSON") from error
    if not isinstance(value, dict):
        raise ValueError("not a JSON object")  # noqa: TRY004 - the text is at fault, not the program
    return value


def _usable(entry: object) -> Iterator[tuple[tuple[str, str], AllowedPublicKeys]]:
    """Yield ``((id, method), key)`` for each method that a JWK may verify; nothing if it is unusable."""
    if not isinstance(entry, dict):
        return
    key_id = entry.get("kid")
    if not isinstance(key_id, str):
        return
    # The key type and the curve, as in _METHODS_OF.
    kind = (entry.get("kty"), entry.get("crv") if entry.get("kty") != "RSA" else None)
    # The issuer may send any JSON here, and a list or an object cannot be looked up in a dict.
    methods = _METHODS_OF.get(kind, frozenset()) if all(isinstance(part, str | None) for part in kind) else frozenset()
    if "alg" in entry:
        methods = methods & {entry["alg"]} if isinstance(entry["alg"], str) else frozenset()
    if not methods or not _is_for_signatures(entry):
        return
    try:
        # Any of the methods will do: they all belong to one type of key.
        key = PyJWK(entry, min(methods)).key
    except PyJWTError, ValueError, TypeError:
        return
    if isinstance(key, RSAPublicKey) and key.key_size < _MIN_RSA_BITS:
        return
    for method in methods:
        yield (key_id, method), key


def _is_for_signatures(entry: Mapping[str, object]) -> bool:
    operations = entry.get("key_ops", ["verify"])
    return entry.get("use", "sig") == "sig" and isinstance(operations, list) and "verify" in operations
