"""Fits a request to its schema version: translates renamed names, and validates contextual tuples and attributes.

A contextual row must fit the schema as a written one must. If it were ignored, a misspelt ban would allow its subject.

There is one exception, so that the rollback of a schema fails no check of the release that still runs: a row is left
out if other versions admit it, and it restricts nothing in any of them. That can only deny more.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from cachetools import LRUCache

from ringward.cluster.invoker.renamed_requests import Request, in_own_names
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.tenants import Tenants
from ringward.engine.thread_jobs import ThreadJobs
from ringward.model.attributes import Attribute
from ringward.model.check import Context
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.schema.admission import Misfit, contextual_misfits, is_only_a_grant

_MAX_SHAPES = 10_000


class _MisfitShape(NamedTuple):
    """A contextual row without its ids and value, and the tenant's latest version when it was judged."""

    tenant: str
    version: str
    row: RelationTuple | Attribute


class RequestFitter:
    """Fits requests, and caches what the other versions say about the rows that don't fit."""

    def __init__(self, tenants: Tenants) -> None:
        self._tenants = tenants
        self._is_grant: LRUCache[_MisfitShape, bool] = LRUCache(_MAX_SHAPES)
        self._judging: ThreadJobs[_MisfitShape, bool] = ThreadJobs()

    def fit_now[R: Request](self, request: R, at: ResolvedRequest) -> R | None:
        """Return a request as the engine needs it; None if other versions must be read first.

        Raises NotFound or InvalidRequest, naming the row, for a context that does not fit, and as ``in_own_names``.
        """
        request = in_own_names(request, at)
        if not (misfits := _misfits_of(request, at)):
            return request
        for misfit in misfits:
            is_grant = self._is_grant.get(self._shape_of(misfit, request, at))
            if is_grant is None:
                return None
            if not is_grant:
                raise misfit.error
        return _without(misfits, request)

    async def fit[R: Request](self, request: R, at: ResolvedRequest) -> R:
        """Do as ``fit_now`` does, and read other versions if that is needed."""
        request = in_own_names(request, at)
        if not (misfits := _misfits_of(request, at)):
            return request
        for misfit in misfits:
            shape = self._shape_of(misfit, request, at)
            if (is_grant := self._is_grant.get(shape)) is None:
                texts = await self._tenants.catalog.texts_declaring(shape.tenant, shape.row.entity_type, shape.row[2])
                judge = partial(is_only_a_grant, shape.row, texts)
                is_grant = await self._judging.join(shape, judge, self._is_grant.__setitem__)
            if not is_grant:
                raise misfit.error
        return _without(misfits, request)

    def _shape_of[R: Request](self, misfit: Misfit, request: R, at: ResolvedRequest) -> _MisfitShape:
        row = misfit.row
        if isinstance(row, Attribute):
            row = row._replace(entity_id="", value=row.value._replace(value=row.value.kind.zero))
        else:
            row = row._replace(entity_id="", subject_id=WILDCARD if row.subject_id == WILDCARD else "any")
        head = self._tenants.head(request.tenant)
        return _MisfitShape(request.tenant, head.schema_version if head else at.state.schema_version, row)


def _misfits_of[R: Request](request: R, at: ResolvedRequest) -> Sequence[Misfit]:
    """Return the contextual rows that the version does not admit; raise at once for one that restricts in it."""
    context = request.context
    if not (context.tuples or context.attributes):
        return ()
    return contextual_misfits(at.plan.schema, at.plan.restrictions, context)


def _without[R: Request](misfits: Sequence[Misfit], request: R) -> R:
    left_out = {misfit.row for misfit in misfits}
    context = request.context
    tuples = tuple(row for row in context.tuples if row not in left_out)
    attributes = tuple(row for row in context.attributes if row not in left_out)
    return replace(request, context=Context(tuples, attributes, context.data))
