"""Runs a comparison over a reader."""

from __future__ import annotations

from ringward.insight.impact.affected import AffectedMembers
from ringward.insight.impact.aligned_schemas import AlignedSchemas
from ringward.insight.impact.comparison import SchemaComparison
from ringward.insight.impact.data import TenantSnapshot
from ringward.model.snapshot import Snapshot


async def compared(reader, before, after):
    """The results by names such as ``doc.view``."""
    data = TenantSnapshot(reader, "t1", Snapshot.at_commit(1))
    comparison = SchemaComparison(
        data, AlignedSchemas(before, after), affected=AffectedMembers(before, after), examples=5
    )
    await comparison.run()
    return {f"{one.entity_type}.{one.permission}": one for one in comparison.results("it was cancelled")}
