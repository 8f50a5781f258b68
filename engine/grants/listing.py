"""Runs a request for the grants of a permission."""

from __future__ import annotations

from ringward.engine.decisions import ANY_ENTITY, CheckMemory
from ringward.engine.grants.chains import grants_in
from ringward.engine.grants.checks import SubjectChecks
from ringward.engine.grants.graph import GrantGraph
from ringward.engine.grants.rows import GrantRows, ScheduleReads
from ringward.engine.grants.values import Grant, GrantList, GrantsRequest
from ringward.engine.plan import Plan
from ringward.model.attributes import AttributeKind
from ringward.model.errors import InvalidRequest, NotFound, OutsideSchema
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.schema.admission import admit_subject_type
from ringward.schema.compiled import CompiledSchema
from ringward.storage.reads import GraphReader


async def list_grants(
    reader: GraphReader,
    plan: Plan,
    snapshot: Snapshot,
    request: GrantsRequest,
    *,
    schedule: ScheduleReads | None,
    memory: CheckMemory | None = None,
) -> GrantList:
    """Return all grants of a request.

    Raises NotFound for an unknown type or name, LimitExceeded for a list that is too large, the error of the subject's
    check, DepthExhausted if any branch is too deep for the subject, and what the readers raise.

    Args:
        schedule: None if no relationship of the tenant has times at the snapshot.
    """
    _ensure_known(plan.schema, request)
    root = (*request.entity, request.permission)
    rows = GrantRows(reader, plan, snapshot, request, schedule)
    if request.subject is None:
        graph = GrantGraph(plan.schema, rows, None)
        await graph.build(root)
        return GrantList(await grants_in(graph, root), None, rows.entities)

    checks = SubjectChecks(reader, plan, snapshot, request, memory)
    if not await checks.is_allowed():
        return GrantList((), False, (ANY_ENTITY,))
    graph = GrantGraph(plan.schema, rows, checks)
    await graph.build(root)
    grants = await grants_in(graph, root)
    required = await checks.required_among([row for row in map(_row_of, grants) if row])
    marked = [grant._replace(is_required=True) if _row_of(grant) in required else grant for grant in grants]
    return GrantList(marked, True, (ANY_ENTITY,))


def _ensure_known(schema: CompiledSchema, request: GrantsRequest) -> None:
    """Raise an error for a mistyped name, which would otherwise look like a permission that nobody has."""
    try:
        admit_subject_type(schema, request.entity.type, request.permission)
        if request.subject is not None:
            admit_subject_type(schema, request.subject.type, request.subject.relation)
    except NotFound as error:
        raise OutsideSchema(str(error), error.code) from None
    kind = schema.entities[request.entity.type].attributes.get(request.permission, AttributeKind.BOOLEAN)
    if kind is not AttributeKind.BOOLEAN:
        raise InvalidRequest(f"{request.permission!r} is an attribute that is not a boolean; ask for a permission")


def _row_of(grant: Grant) -> RelationTuple | None:
    return grant.subject and RelationTuple(*grant.entity, grant.name, *grant.subject)
