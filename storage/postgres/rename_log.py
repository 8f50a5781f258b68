"""Provides SQL for the stored steps of renames.

A schema version that is a step has it in the column ``rename_step`` (``model/renames/log.py``).
"""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

_STEPS = "FROM ringward.schemas AS step WHERE step.tenant = {0} AND rename_step IS NOT NULL"

RENAME_LOG = f"array_to_string(ARRAY(SELECT rename_step {_STEPS} ORDER BY step.sequence), chr(10))"
"""SQL, to be formatted with a tenant: the argument of ``rename_log_of``."""

READ_RENAME_LOG = f"SELECT {RENAME_LOG.format('$1')}"

LAST_STEP = f"coalesce((SELECT rename_step {_STEPS} ORDER BY step.sequence DESC LIMIT 1), '')"
"""SQL, to be formatted with a tenant: ``RenameLog.last_text``."""

ERA = f"(SELECT count(*) {_STEPS} AND step.sequence <= {{1}})"
"""SQL, to be formatted with a tenant and the sequence number of a version: its era."""

RENAMING_TENANTS = f"""
SELECT DISTINCT tenant FROM ringward.schemas AS own
WHERE rename_step IS NOT NULL AND jsonb_array_length(nullif({LAST_STEP.format("own.tenant")}, '')::jsonb -> 'live') > 0
ORDER BY tenant LIMIT 5
"""
"""SQL: the first few tenants with a live rename."""
