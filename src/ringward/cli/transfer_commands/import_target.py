"""Gives the tenant of ``ringward import`` the schema of the imported file."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from ringward.api.convert_schema import schema_to_proto
from ringward.cli.node_commands.command import FAILED
from ringward.cli.terminal import give_up, say
from ringward.model.attributes import AttributeKind
from ringward.model.caller import Allowance
from ringward.model.errors import InvalidSchema, LimitExceeded
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.faults import likely_cause
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.pages import read_schema, schema_versions
from ringward.tools.client.schema_text import print_definition
from ringward.tools.transfer.backup.catalog import read_latest_version, read_versions, schema_writer, write_version
from ringward.tools.transfer.backup.rename_history import may_rename
from ringward.tools.transfer.bans.write_order import WriteOrder
from ringward.tools.transfer.file_source import FileSource
from ringward.tools.transfer.orphans import report_orphans


class ImportTarget:
    """The tenant that an import writes to.

    Attributes:
        schema: The tenant's latest schema, compiled here; None before ``prepare``, or if its text cannot be recovered.
            It declares both names of a rename.
        with_renames: That schema with its clauses instead, which tell that an old name is a ban too.
        version_ids: The schema versions that ``prepare`` has found or written.
        has_bans: Whether a row may be a ban under that schema; False before ``prepare``.
    """

    def __init__(self, node: NodeClient) -> None:
        self.schema: CompiledSchema | None = None
        self.with_renames: CompiledSchema | None = None
        self.version_ids: list[str] = []
        self.has_bans = False
        self._node = node

    def kind_of(self, entity_type: str, attribute: str) -> AttributeKind | None:
        """Return the kind that the schema declares for an attribute, or None if it is unknown."""
        entity = self.schema.entities.get(entity_type) if self.schema else None
        return entity.attributes.get(attribute) if entity else None

    def versions(self) -> Iterator[CompiledSchema]:
        """Yield the tenant's schema versions that compile, reading them only when the first is needed."""
        for text in {record.text for record in read_versions(self._node)}:
            with suppress(InvalidSchema, LimitExceeded):
                yield compile_schema(text)

    def prepare(self, source: FileSource, choice: str | None, *, is_dry_run: bool) -> None:
        """Write the source's schemas if necessary, and set ``schema``.

        Ends the command if neither side has a schema, or if they differ and there is no choice. Raises as
        ``report_orphans``.

        Args:
            choice: The value of ``--schema``: ``write``, ``force``, ``keep`` or None.
        """
        self.version_ids = schema_versions(self._node)
        stored = read_schema(self._node)
        try:
            text = print_definition(stored) if stored.entity_definitions else ""
        except NotPrintable:
            text = ""
        schemas = () if choice == "keep" else source.schemas()
        replaced = read_latest_version(self._node) if text or schemas else None
        before = _compiled(replaced.text) if replaced and may_rename(replaced.text) else None
        self.with_renames = before
        if schemas:
            latest = self.with_renames = _compiled(schemas[-1])
            # Compare the printed forms, so that comments and layout make no difference.
            # The printed form has both names of a rename, and no clause.
            has_same_renames = latest.renames == (before.renames if before else ())
            if print_definition(schema_to_proto(latest)) != text or not has_same_renames:
                if stored.entity_definitions and choice is None:
                    give_up("the file has another schema than the tenant: choose --schema write or keep", code=FAILED)
                if replaced:
                    report_orphans(self._node, _compiled(replaced.text), latest, may_refuse=choice == "write")
                if not is_dry_run:
                    asked = (Allowance.LIFTED_BANS, Allowance.REVIVED_GRANTS) if choice == "force" else ()
                    with schema_writer(self._node.allowing(*asked), has_steps=not has_same_renames) as writer:
                        self.version_ids += [write_version(writer, each).version for each in schemas]
                # Rows may have either name of a rename, as the form that the node returns does.
                self.schema = _compiled(print_definition(schema_to_proto(latest))) if latest.renames else latest
                say(f"schema: {'would be written' if is_dry_run else 'written'}", is_error=True)
            else:
                say("schema: unchanged", is_error=True)
        if not (self.schema or stored.entity_definitions):
            causes = [] if source.files[0].head().strip() else [f"{source.files[0].place}: the file is empty"]
            problem = f"tenant {self._node.tenant!r} has no schema; `ringward schema write` gives it one"
            give_up(*causes, problem, code=FAILED)
        if text and self.schema is None:
            self.schema = _compiled(text)
        self.with_renames = self.with_renames or self.schema
        self.has_bans = WriteOrder(self.schema).has_bans


def _compiled(text: str) -> CompiledSchema:
    try:
        return compile_schema(text, all_errors=True)
    except InvalidSchema as error:
        reports = (f"{each.explain(plainly=True)}\n  {likely_cause(each)}".rstrip() for each in error.faults)
        give_up("\n".join(["the schema does not compile:", *reports]), code=FAILED)
    except LimitExceeded as error:
        give_up(f"the schema does not compile: {error}", code=FAILED)
