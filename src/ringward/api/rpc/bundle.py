"""Handles the services of bundles: stores, reads, deletes and lists bundles, which Data.RunBundle runs."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache, partial

import structlog

from ringward.api.bundle_changes import check_bundle, clipped, mistyped_lists
from ringward.api.rpc.author import current_author
from ringward.api.rpc.pages import copying, fill_page, page_request
from ringward.convert import bundle_from_proto, bundle_to_proto
from ringward.model.attributes import MISTYPED_LIST
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.bundles_pb2 import BundleListRequest, BundleListResponse
from ringward.storage.base import Bundle, BundleStore

log = structlog.get_logger(__name__)

_MAX_LOGGED = 200  # characters


class BundleService:
    """Stores, reads and deletes bundles; their changes are checked against the schema only when they run."""

    def __init__(self, bundles: BundleStore) -> None:
        self._bundles = bundles

    async def write(self, request: pb.BundleWriteRequest) -> pb.BundleWriteResponse:
        """Store bundles atomically, each replacing any of the same name, and return their names in order.

        Raises as ``bundles_of``.
        """
        bundles = bundles_of(request)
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


def _ensure_distinct(names: Iterable[str]) -> None:
    seen: set[str] = set()
    for name in names:
        if name in seen:
            raise InvalidRequest(f"two bundles are named {clipped(name)}", ErrorCode.ALREADY_EXIST)
        seen.add(name)


def _unknown(name: str) -> NotFound:
    return NotFound(f"there is no bundle {clipped(name)}", ErrorCode.BUNDLE_NOT_FOUND)
