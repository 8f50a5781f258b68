"""Reads, compares and writes the schema of one tenant in a rollout.

This code runs on worker threads, and prints nothing.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import lru_cache
from hashlib import sha256

import grpc

from ringward.api.convert_schema import schema_to_proto
from ringward.cli.node_commands.impact import REFUSALS, ImpactOptions, comparison_of, failure_message
from ringward.cli.node_commands.warnings import stored_warnings
from ringward.cli.schema_commands.rollout.shared_schema import SchemaHistory
from ringward.model.errors import InvalidSchema, LimitExceeded
from ringward.proto.ringward.v1.insight_pb2 import PermissionImpact
from ringward.schema.compiled import CompiledSchema, Rewrite, RewriteOperator, RuleCall, SetOperation
from ringward.schema.compiler import compile_schema
from ringward.schema.rename_steps import RenameEffect, rename_steps
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataPattern
from ringward.tools.client.pages import read_items, schema_versions
from ringward.tools.client.schema_diff import statements_of
from ringward.tools.transfer.backup.catalog import read_latest_version, read_versions, schema_writer, write_version
from ringward.tools.transfer.backup.rename_history import may_rename
from ringward.tools.transfer.orphans import CopiedRows, Orphans, find_copied, find_orphans, find_revived

# The errors of a stored schema that cannot be compiled or printed here.
UNUSABLE_SCHEMA = (InvalidSchema, LimitExceeded, NotPrintable)

compile_cached = lru_cache(maxsize=32)(compile_schema)


class SchemaStatus(StrEnum):
    """How a tenant's schema relates to the new one, before anything is written."""

    CURRENT = "current"
    OUTDATED = "outdated"
    NO_SCHEMA = "no_schema"
    DIFFERENT = "different"


@dataclass(slots=True)
class TenantRollout:
    """The state of one tenant in a rollout, which each method adds to.

    The methods raise CallFailed or one of UNUSABLE_SCHEMA.

    Attributes:
        version: The id of the latest version.
        text: The text of the latest version when the tenant was read.
        reason: Why the tenant counts as different.
        orphans: The rows that stop counting; None until compared.
        revived: The rows that start counting; None until compared.
        copied: The rows that a rename copies; None until compared, and if no rename starts.
        impacts: Who gains or loses access; None until compared.
        violations: A line for each --fail-on option for access that applies.
    """

    node: NodeClient
    history: SchemaHistory = ()
    version: str = ""
    text: str = ""
    status: SchemaStatus = SchemaStatus.NO_SCHEMA
    reason: str = ""
    orphans: Sequence[Orphans] | None = None
    revived: Sequence[Orphans] | None = None
    copied: CopiedRows | None = None
    impacts: Sequence[PermissionImpact] | None = None
    violations: Sequence[str] = ()
    warnings: list[str] = field(default_factory=list)
    error: str = ""
    is_written: bool = False

    @property
    def id(self) -> str:
        """The tenant's id."""
        return self.node.tenant

    def read(self) -> None:
        """Read the versions."""
        if versions := read_versions(self.node):
            self.history = tuple(fingerprint(each.text) for each in versions)
            self.version = versions[-1].version
            self.text = versions[-1].text

    def check_first_schema(self, draft: CompiledSchema) -> None:
        """Mark a tenant without a schema as different if the draft may allow anything in it.

        A node cannot compare access for such a tenant.
        """
        if any(any(read_items(self.node, DataPattern(name), page_size=1)) for name in draft.entities):
            self.status = SchemaStatus.DIFFERENT
            self.reason = "no schema, but data that may grant access"
        elif any(_needs_no_data(one) for entity in draft.entities.values() for one in entity.permissions.values()):
            self.status = SchemaStatus.DIFFERENT
            self.reason = "no schema, and a rule may grant access without data"

    def compare_data(self, draft: CompiledSchema) -> None:
        """Find the rows that stop or start counting, and those that a rename copies."""
        self.warnings += stored_warnings(self.node, draft)
        if self.history:
            stored = compile_cached(self.text)
            for step in rename_steps(stored, draft):
                if step.effect is RenameEffect.IS_REFUSED:
                    raise CallFailed(str(step), grpc.StatusCode.FAILED_PRECONDITION)
            self.copied = find_copied(self.node, stored, draft)
            # Store both or neither: a failed call leaves the tenant not compared.
            orphans = find_orphans(self.node, stored, draft)
            revived = find_revived(self.node, stored, draft)
            self.orphans = orphans
            self.revived = revived

    def compare_access(self, text: str, options: ImpactOptions) -> None:
        """Find who gains or loses access."""
        if not self.history:
            if self.status is SchemaStatus.DIFFERENT:
                self.violations = [f"someone may gain access: {self.reason}; write the first schema with --tenant"]
            return
        try:
            responses = list(comparison_of(self.node, text, self.version, options))
        except CallFailed as error:
            if options.may_fail or error.code not in REFUSALS:
                raise CallFailed(failure_message(error), error.code, error.reason) from error
            self.warnings.append(failure_message(error))
            return
        self.impacts = [each.result for each in responses if each.HasField("result")]
        self.violations = options.violations(self.impacts)

    def write(self, text: str) -> None:
        """Store a schema, unless the tenant's has changed since ``read``.

        The API has no precondition. A version that slips in between the last read and the write is reported afterwards.
        """
        latest = read_latest_version(self.node)
        planned = self.version
        self.version = latest.version if latest else ""
        # Another run has already written this schema.
        if latest and fingerprint(latest.text) == fingerprint(text):
            return
        if self.version != planned:
            raise CallFailed("its schema was changed meanwhile, and is not overwritten", grpc.StatusCode.ABORTED)
        with schema_writer(self.node, has_steps=may_rename(text) or may_rename(self.text)) as writer:
            self.version = write_version(writer, text).version
        self.is_written = True
        # Versions are listed newest first, so the planned one must directly follow ours. "" stands for no schema.
        newest_two = [*schema_versions(self.node), ""][:2]
        if newest_two != [self.version, planned]:
            self._refuse_others_since(planned, text)

    def verify(self) -> None:
        """Raise CallFailed if the written version is gone, as after a failover during later tenants."""
        if self.version not in schema_versions(self.node):
            self.is_written = False
            raise CallFailed("its new version is gone, as after a failover or a restore", grpc.StatusCode.DATA_LOSS)

    def _refuse_others_since(self, planned: str, text: str) -> None:
        """Raise CallFailed if a version with another schema was written since the planned one."""
        for each in reversed(read_versions(self.node)):
            if each.version == planned:
                return
            if fingerprint(each.text) != fingerprint(text):
                problem = f"version {each.version} was written at the same time, and may be replaced; see `schema list`"
                raise CallFailed(problem, grpc.StatusCode.ABORTED)


@lru_cache(maxsize=1024)
def fingerprint(text: str) -> str:
    """Return a digest of a schema that ignores comments, layout and the order of statements.

    A text that does not compile has the same digest only as itself.
    """
    try:
        schema = compile_cached(text)
        content = ascii([*statements_of(schema_to_proto(schema, old_names=False)), *schema.renames])
    except UNUSABLE_SCHEMA:
        content = ascii(text)
    return sha256(content.encode()).hexdigest()


def _needs_no_data(rewrite: Rewrite) -> bool:
    """Return whether rules alone, without stored data, may satisfy a permission.

    References to other permissions count as False, since the caller tests each permission.
    """
    match rewrite:
        case SetOperation(RewriteOperator.EXCLUSION, operands):
            return _needs_no_data(operands[0])
        case SetOperation(operator, operands):
            return (all if operator is RewriteOperator.INTERSECTION else any)(map(_needs_no_data, operands))
        case _:
            return isinstance(rewrite, RuleCall)
