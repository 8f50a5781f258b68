"""Explains a check of a validation file as a node would at the time of its scenario.

The runner stores only the relationships that hold at that time, without their starts and ends. So the check is
explained on a second store, which gets them with their times and whose clock then moves to the scenario's.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from ringward.api.services import Services
from ringward.convert import tuple_from_proto
from ringward.model.errors import AuthzError
from ringward.model.periods import Relationship
from ringward.node.simulation import open_simulation
from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from ringward.proto.base.v1.service_pb2 import PermissionCheckRequest, RelationshipReadRequest
from ringward.proto.ringward.v1.insight_pb2 import EVENT_KIND_ENDS, Evidence, ExplainRequest, ExplainResponse
from ringward.proto.ringward.v1.playground_pb2 import ExplainedAssertion
from ringward.tools.client.change_request import APPLY, PatternChange, apply_request
from ringward.tools.client.data_text import DataItem
from ringward.tools.validation.clients import WRITE_SCHEMA
from ringward.tools.validation.file import ValidationFile
from ringward.tools.validation.runner import MAX_PER_WRITE, TENANT, schema_request


async def explain_check(
    file: ValidationFile, check: PermissionCheckRequest, *, at: float, changes: Sequence[PatternChange]
) -> ExplainedAssertion:
    """Return the explanation of a check at a Unix time, and its restored path.

    For a denied check, the restored path has the facts that allowed it before some relationships ended or were
    deleted, or that will allow it once some start. Raises the same errors as Explain.

    Args:
        changes: The changes that the runner applied. Their preconditions are left out, since here they would match
            pending rows too.
    """
    request = ExplainRequest.FromString(check.SerializeToString())
    past = [row for row in file.relationships if any(bound is not None and bound <= at for bound in row.period)]
    written = set(past)
    clock = 0.0
    async with open_simulation(lambda: clock) as services:
        await services.answer(WRITE_SCHEMA, schema_request(file))
        # Write the relationships with a past start or end first and then advance the clock, so that these events happen
        # in the store.
        await _write(services, [row for row in past if not row.period.has_ended(clock)])
        clock = at
        read = RelationshipReadRequest(tenant_id=TENANT, metadata={}, filter={}, page_size=1)
        await services.answer("/base.v1.Data/ReadRelationships", read)  # waits for the starts and ends
        await _write(services, [row for row in file.relationships if row not in written])
        await _write(services, file.attributes)
        for change in (PatternChange(delete=one.delete, write=one.write) for one in changes):
            if not change.is_empty:
                await services.answer(APPLY, apply_request(TENANT, change))
        explanation = await _explain(services, request)
        restored = await _restored_path(services, request, explanation)
    rewritten = {row.key for change in changes for row in change.write if isinstance(row, Relationship)}
    starts = {key: period.starts_at for key, period in past if key not in rewritten}
    for evidence in explanation.evidence:
        # The store's value may be only the time of loading, so use the start from the file.
        evidence.ClearField("since")
        if (start := starts.get(tuple_from_proto(evidence.tuple))) is not None:
            evidence.since.FromSeconds(start)
    return ExplainedAssertion(explanation=explanation, restored=restored)


async def _write(services: Services, items: Sequence[DataItem]) -> None:
    for start in range(0, len(items), MAX_PER_WRITE):
        await services.answer(APPLY, apply_request(TENANT, PatternChange(write=items[start : start + MAX_PER_WRITE])))


async def _explain(services: Services, request: ExplainRequest) -> ExplainResponse:
    response = await services.answer("/ringward.v1.Insight/Explain", request)
    return ExplainResponse.FromString(response.SerializeToString())


async def _restored_path(services: Services, request: ExplainRequest, found: ExplainResponse) -> Sequence[Evidence]:
    """Return the path that allowed a denied check before its removals, or will allow it after its starts."""
    # A relationship that will end still holds. Every other event is about one that does not hold now.
    absent = [event.tuple for event in found.events if event.kind != EVENT_KIND_ENDS]
    if found.can == CHECK_RESULT_ALLOWED or not absent:
        return ()
    with_absent = ExplainRequest(context={"tuples": absent})
    with_absent.MergeFrom(request)
    with suppress(AuthzError):  # the explanation is useful without this path
        if (restored := await _explain(services, with_absent)).can == CHECK_RESULT_ALLOWED:
            return restored.evidence
    return ()
