"""A tenant whose changes can be previewed and then applied, on a store with a fixed clock."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest

from ringward.api.rpc.data import DataService
from ringward.explain.impact.previewer import PreviewService
from ringward.proto.ringward.v1 import preview_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from ringward.schema.compiler import compile_schema
from ringward.tools.client.change_request import PatternChange, apply_request
from ringward.tools.client.data_text import DataPattern, parse_item
from tests.support.database_clock import START, DatabaseClock
from tests.support.pipeline import Pipeline

NOW = START  # 2033-05-18T03:33:20Z


def property_runs(many):
    """Parameters for a property: the store, and how many examples it gets."""
    extended = (pytest.param(*each, marks=pytest.mark.extended) for each in (("sqlite", many), ("postgres", 40)))
    return pytest.mark.parametrize(("engine", "examples"), [("sqlite", 10), *extended])


def change(*write, delete=(), require=(), forbid=()):
    patterns = ([*map(DataPattern.parse, texts)] for texts in (require, forbid, delete))
    return apply_request("t1", PatternChange(*patterns, [*map(parse_item, write)]))


class PreviewedTenant:
    """The tenant t1 on a node of its own."""

    def __init__(self, storage):
        self.storage = storage
        self.pipeline = Pipeline(storage)
        self.data = DataService(storage, self.pipeline.invoker, 100_000)
        self.service = PreviewService(storage, self.pipeline.invoker, self.data)

    async def store(self, schema):
        return await self.storage.schemas.write("t1", schema, names=compile_schema(schema))

    async def apply(self, request):
        await (self.data.apply if isinstance(request, ApplyRequest) else self.data.delete_matching)(request)

    async def preview(self, request, **limits):
        """The results by names such as ``doc.view``."""
        is_apply = isinstance(request, ApplyRequest)
        wanted = (pb.PreviewApplyRequest if is_apply else pb.PreviewDeleteRequest)(**limits)
        wanted.MergeFromString(request.SerializeToString())
        response = await (self.service.preview_apply if is_apply else self.service.preview_delete)(wanted)
        return {f"{one.entity_type}.{one.permission}": one for one in response.results}

    async def changes(self, request, **limits):
        """The summaries of the permissions that change, or may."""
        found = await self.preview(request, **limits)
        return {name: [*one.summary] for name, one in found.items() if one.may_widen or one.may_narrow}


@asynccontextmanager
async def tenant_with(schema, *rows, clock=None):
    storage = await (clock or DatabaseClock()).open_store()
    try:
        tenant = PreviewedTenant(storage)
        await tenant.store(schema)
        await tenant.apply(change(*rows))
        yield tenant
    finally:
        await storage.close()
