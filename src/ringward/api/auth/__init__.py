"""Authenticates callers by bearer tokens, and assigns each RPC to a role.

``authenticator.py`` has the interface. ``keys.py`` looks up preshared keys and the named keys of ``key_file.py``.
``oidc.py`` checks an issuer's token: PyJWT verifies it with a key from ``key_ring.py``, which fetches keys through
``issuer.py``; ``claims.py`` checks its claims, and ``token_rights.py`` gives it its rights.
``roles.py`` has the table of roles.

No error, log line or repr quotes a key or a token.
"""
