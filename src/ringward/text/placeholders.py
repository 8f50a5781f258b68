"""Recognizes a placeholder that a shell, a template or a store of secrets should have replaced by a value."""

from __future__ import annotations

import re

# The forms are narrow enough that a random key with symbols has none of them.
_PLACEHOLDER = re.compile(
    r"""
      [$#%]\{\s*[A-Za-z_][^{}]*\}              # ${TOKEN}, ${TOKEN:-default}
    | \$\([A-Za-z_]\w*\)                       # $(TOKEN)
    | \{\{.+\}\}                               # {{ token }}
    | ^(?:\$(?:[A-Z_][A-Z0-9_]*|[a-z_]+)|%\w+%)(?:/|$)  # $TOKEN, %TOKEN%, $FOLDER/file
    | ^(?:<.+>|__[A-Z][A-Z0-9_]*__)$           # <token>, __TOKEN__
    | ^\(\(.+\)\)$                             # ((token))
    | ^(?:ENC\[|\{cipher\})                    # a value that SOPS or Spring has not decrypted
    | (?i:^@Microsoft\.\w+\(|@azurekeyvault)   # @Microsoft.KeyVault(SecretUri=…), token@azurekeyvault
    | ^(?:keyvaultref|secretref|vault):        # vault:secret/data/app#token
    | ^(?:berglas|op|sm|ref\+\w+)://           # op://vault/app/token
    | ^(?:file:/*)?/(?:var/)?run/secrets/      # the file that holds the value
    | ^arn:aws[\w-]*:(?:secretsmanager|ssm):
    | ^projects/[^/]+/(?:locations/[^/]+/)?secrets/
    """,
    re.ASCII | re.VERBOSE,
)

UNFILLED = (
    "is an unfilled placeholder; write the value itself, since Ringward resolves neither variables nor references to"
    " secrets"
)
"""The complaint about a placeholder. It does not quote the text, which may have a secret around the placeholder."""


def has_placeholder(text: str) -> bool:
    """Return whether a text is or contains a placeholder such as ``${TOKEN}``, or a reference to a secret."""
    return _PLACEHOLDER.search(text) is not None
