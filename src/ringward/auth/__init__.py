"""Authenticates callers by bearer tokens, and assigns each RPC to a role.

An RPC that the table of roles does not list is denied. No error, log line or repr quotes a key or a token.

    authenticator.py             the interface, and the parsing of a bearer token
    keys.py, key_file.py         preshared keys, and the named keys of a file
    revocations.py               remembers revoked keys, to report callers that are locked out
    oidc.py                      verifies an issuer's tokens with PyJWT, and caches the valid ones
    key_ring.py, issuer.py       keep the issuer's keys current, and fetch them
    claims.py, token_rights.py   check a token's claims, and derive its roles and tenants
    roles.py                     the table of the role that each RPC requires
    settings.py                  the settings of keys and issuers

Start at authenticator.py, then keys.py.
"""
