"""Runs a request for the grants of a permission."""

from __future__ import annotations

from ringward.engine.check.reads import Place
from ringward.engine.decisions import ANY_ENTITY, CheckMemory
from ringward.engine.grants.chains import grants_in
from ringward.engine.grants.checks import SubjectChecks
from ringward.engine.grants.ends import with_ends
from ringward.engine.grants.graph import GrantGraph
from ringward.engine.grants.rows import GrantRows, ScheduleReads
from ringward.engine.grants.values import Grant, GrantList, GrantsRequest
from ringward.engine.plan import Plan, cached_exclusions
from ringward.engine.timeline import Timeline
from ringward.model.attributes import AttributeKind
from ringward.model.errors import DepthExhausted, InvalidRequest, LimitExceeded, NotFound, OutsideSchema
from ringward.model.snapshot import Snapshot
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
    check, DepthExhausted if any branch is too deep for an allowed subject, and what the readers raise.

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
    is_allowed = await checks.is_allowed()
    graph = GrantGraph(plan.schema, rows, checks)
    grants = await (_grants_of_allowed(graph, root, checks) if is_allowed else _bans_of_denied(graph, root))
    found = GrantList(grants, is_allowed, (ANY_ENTITY,))
    if schedule is None:
        return found
    excluding = cached_exclusions(plan, (request.entity.type, request.permission)).members
    timeline = Timeline(reader, schedule.schedule, tenant=request.tenant, snapshot=snapshot, excluding=excluding)
    return await with_ends(found, checks, timeline)


async def _grants_of_allowed(graph: GrantGraph, root: Place, checks: SubjectChecks) -> list[Grant]:
    await graph.build(root)
    grants = await grants_in(graph, root)
    required = await checks.required_among([row for grant in grants if (row := grant.row)])
    return [grant._replace(is_required=True) if grant.row in required else grant for grant in grants]


async def _bans_of_denied(graph: GrantGraph, root: Place) -> list[Grant]:
    try:
        await graph.build(root)
        return await grants_in(graph, root)
    except DepthExhausted, LimitExceeded:
        # The denial is certain, and a branch that its check did not need must not turn it into an error.
        return []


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
