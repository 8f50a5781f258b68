"""``schema write`` and ``schema diff`` for many tenants."""
