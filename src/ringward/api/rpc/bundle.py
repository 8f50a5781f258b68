"""Handles the services of bundles: stores, reads, deletes and lists bundles, which Data.RunBundle runs."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import aclosing
from functools import lru_cache, partial

import structlog

from ringward.api.bundle_changes import check_bundle, clipped, delete_templates, mistyped_lists
from ringward.api.headers import allowances, note_warning
from ringward.api.rpc.author import current_author
from ringward.api.rpc.pages import copying, fill_page, page_request
from ringward.api.rpc.writes.unmatched_deletes import UnmatchedDeletes
from ringward.api.rpc.writes.write_schemas import schemas_at
from ringward.cluster.invoker.invoker import Invoker
from ringward.convert import bundle_from_proto, bundle_to_proto
from ringward.model.attributes import MISTYPED_LIST
from ringward.model.caller import Allowance
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.model.turns import give_way
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.bundles_pb2 import BundleListRequest, BundleListResponse
from ringward.storage.base import Bundle, BundleStore, Storage
from ringward.storage.reads import DataFilter

log = structlog.get_logger(__name__)

_MAX_LOGGED = 200  # characters


class BundleService:
    """Stores, reads and deletes bundles; their writes are checked against the schema only when they run."""

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._bundles = storage.bundles
        self._invoker = invoker
        self._unmatched = UnmatchedDeletes(storage)

    async def write(self, request: pb.BundleWriteRequest) -> pb.BundleWriteResponse:
        """Store bundles atomically, each replacing any of the same name, and return their names in order.

        Raises as ``bundles_of``, and NotFound for a delete that can match nothing, whatever its arguments.
        """
        bundles = bundles_of(request)
        if Allowance.INEFFECTIVE_ROWS not in allowances():
            await self._ensure_deletes_can_match(request.tenant_id, bundles)
        if bundles:
            await self._bundles.write(request.tenant_id, bundles, author=current_author())
        for bundle in bundles:
            warn_of_lists(request.tenant_id, bundle.name, mistyped_lists(bundle))
        return pb.BundleWriteResponse(names=[bundle.name for bundle in bundles])

    async def read(self, request: pb.BundleReadRequest) -> pb.BundleReadResponse:
        """Return a bundle as it was written.

        Raises NotFound (BUNDLE_NOT_FOUND).
        """
        bundle = await find_bundle(self._bundles, request.tenant_id, request.name)
        return pb.BundleReadResponse(bundle=bundle_to_proto(bundle))

    async def delete(self, request: pb.BundleDeleteRequest) -> pb.BundleDeleteResponse:
        """Remove a bundle.

        Raises NotFound (BUNDLE_NOT_FOUND) if there is none of that name.
        """
        if not await self._bundles.delete(request.tenant_id, request.name, author=current_author()):
            raise _unknown(request.name)
        return pb.BundleDeleteResponse(name=request.name)

    async def _ensure_deletes_can_match(self, tenant: str, bundles: Iterable[Bundle]) -> None:
        places: dict[DataFilter, str] = {}
        for bundle in bundles:
            for text, where in delete_templates(bundle):
                await give_way()
                places.setdefault(where, f"bundle {clipped(bundle.name)}: {clipped(text)}")
        if not places:
            return
        (head,) = await self._invoker.tenants.read_heads(tenant)
        # A tenant may get its bundles before its first schema. Their runs report what cannot match.
        if not head.schema_version:
            return
        async with aclosing(self._unmatched.find(await schemas_at(self._invoker, head), places)) as found:
            async for where, error in found:
                raise NotFound(f"{places[where]} would delete nothing: {error}", error.code)


class BundleListService:
    """Lists the bundles that ``BundleService`` keeps."""

    def __init__(self, bundles: BundleStore) -> None:
        self._bundles = bundles

    async def list(self, request: BundleListRequest) -> BundleListResponse:
        """Return a page of bundles, in order of name."""
        page = page_request(request.page_size, request.continuous_token)
        response = BundleListResponse()
        read = partial(self._bundles.read_page, request.tenant_id)
        response.continuous_token = await fill_page(response.bundles, read, page, copying(bundle_to_proto))
        return response


def bundles_of(request: pb.BundleWriteRequest) -> list[Bundle]:
    """Return the bundles of a request.

    Raises InvalidRequest as ``check_bundle`` does, and (ALREADY_EXIST) for a name that two of them have.
    """
    bundles = [bundle_from_proto(message) for message in request.bundles]
    for bundle in bundles:
        check_bundle(bundle)
    _ensure_distinct(bundle.name for bundle in bundles)
    return bundles


async def find_bundle(bundles: BundleStore, tenant: str, name: str) -> Bundle:
    """Return the bundle with this name.

    Raises NotFound (BUNDLE_NOT_FOUND).
    """
    bundle = await bundles.read(tenant, name)
    if bundle is None:
        raise _unknown(name)
    return bundle


def warn_of_lists(tenant: str, bundle: str, lists: Iterable[str]) -> None:
    """Log how a bundle's mistyped lists are read, once: the contract's responses have no field for warnings."""
    if read_as := " ".join(lists):
        _warn_once(tenant, bundle[:_MAX_LOGGED], read_as[:_MAX_LOGGED])


@lru_cache(1024)
def _warn_once(tenant: str, bundle: str, read_as: str) -> None:
    hint = f"{MISTYPED_LIST}; an argument is one item"
    log.warning("a list in a bundle looks mistyped", tenant=tenant, bundle=bundle, read_as=read_as, hint=hint)


def report_skipped(tenant: str, bundle: str, reasons: Sequence[NotFound]) -> None:
    """Report the deletes of a run that can match nothing, in a header of the response and in the log."""
    if reasons:
        first = str(reasons[0])[:_MAX_LOGGED]
        note_warning(f"skipped {len(reasons)} of the deletes, since they can match nothing; the first: {first}")
        log.warning(
            "a bundle has deletes that can match nothing",
            tenant=tenant,
            bundle=bundle[:_MAX_LOGGED],
            count=len(reasons),
            reason=first,
        )


def _ensure_distinct(names: Iterable[str]) -> None:
    seen: set[str] = set()
    for name in names:
        if name in seen:
            raise InvalidRequest(f"two bundles are named {clipped(name)}", ErrorCode.ALREADY_EXIST)
        seen.add(name)


def _unknown(name: str) -> NotFound:
    return NotFound(f"there is no bundle {clipped(name)}", ErrorCode.BUNDLE_NOT_FOUND)
