"""Defines ``Client`` and ``AsyncClient``, which run the same operations on different connections."""

from __future__ import annotations

import copy
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from dataclasses import dataclass, field
from functools import wraps
from os import PathLike
from pathlib import Path
from typing import Any, Concatenate, Self

from . import administration, cascade, data, operations, previews, watching
from .connection import (
    DEFAULT_ADDRESS,
    DEFAULT_TENANT,
    DEPTH,
    AsyncConnection,
    Channels,
    Connection,
    NodeAccess,
    keepalive_options,
)
from .errors import InvalidReference
from .grants import grants as list_grants
from .operations import Scope
from .pending import Pending, PendingMethod
from .rows import StoredRows
from .steps import Items, RetryBudget, Steps
from .tokens import TokenFunction, validated

Pem = bytes | str | PathLike[str] | None

_KEEP_TENANT: Any = object()  # the default of ``using(tenant=…)``, which must differ from None


@dataclass(frozen=True, slots=True, kw_only=True)
class Tls:
    """The TLS settings of a client.

    Each of the three files is given as a path, or as PEM in bytes.

    Attributes:
        ca: The authorities to trust; by default those of gRPC.
        certificate: The client's certificate, for a node that asks for one.
        key: The private key of that certificate.
        server_name: The name in the node's certificate, if it is not the host.
    """

    ca: Pem = None
    certificate: Pem = None
    key: Pem = field(default=None, repr=False)
    server_name: str = ""


class _ClientBase:
    def __init__(
        self,
        address: str = DEFAULT_ADDRESS,
        *,
        tenant: str = DEFAULT_TENANT,
        token: str | TokenFunction = "",
        tls: Tls | bool = False,
        timeout: float = 5.0,
        depth: int = DEPTH,
    ) -> None:
        """Create a client, which connects on its first call.

        Args:
            token: The bearer token, or a function that returns it and is called for each attempt. With ``AsyncClient``
                the function may be asynchronous.
            timeout: Seconds for each request, including its retries.
            depth: How many levels deep a check may go.
        """
        tenant = _given_tenant(tenant)
        files = tls if isinstance(tls, Tls) else Tls()
        if (files.certificate is None) != (files.key is None):
            raise ValueError("a client certificate and its key go together")
        fixed_token, token_function = ("", token) if callable(token) else (validated(token), None)
        ca, certificate, key = (
            pem if pem is None or isinstance(pem, bytes) else Path(pem).read_bytes()
            for pem in (files.ca, files.certificate, files.key)
        )
        if ca == b"":  # gRPC would trust the system's authorities
            raise ValueError("the CA is empty; expected certificates in PEM form")
        access = NodeAccess(address, fixed_token, tenant, bool(tls), ca, certificate, key, files.server_name, timeout)
        channels = Channels(access, [("grpc.lb_policy_name", "round_robin"), *keepalive_options()])
        self._scope = Scope(
            address,
            tenant,
            depth,
            timeout,
            renews_token=callable(token),
            read_budget=RetryBudget(),
            write_budget=RetryBudget(),
        )
        self._blocking = Connection(channels, access, token_function)
        self._async = AsyncConnection(channels, access, token_function)

    def using(
        self, *, tenant: str = _KEEP_TENANT, timeout: float | None = None, background: bool | None = None
    ) -> Self:
        """Return a client with other settings, on the same connections.

        Args:
            background: Whether a node may delay its reads and changes of relationships and attributes in favour of
                checks. That includes deletions, so don't revoke access with such a client.
        """
        other = copy.copy(self)
        if tenant is not _KEEP_TENANT:
            other._scope = other._scope._replace(tenant=_given_tenant(tenant))
        if timeout is not None:
            other._scope = other._scope._replace(timeout_s=timeout)
        if background is not None:
            other._scope = other._scope._replace(is_background=background)
        return other


def _given_tenant(tenant: str) -> str:
    """Return a tenant's id, or raise InvalidReference for None or an empty one, as from a missing claim or header."""
    if not tenant:
        raise InvalidReference(f"expected the id of a tenant, got {tenant!r}")
    return tenant


def stored_rows(client: _ClientBase, wait: Callable[[Coroutine[Any, Any, Any]], Any] | None = None) -> StoredRows:
    """Return access to the stored rows of a client's tenant.

    Args:
        wait: Runs a coroutine to completion. With it, calls use the asyncio connection; without it, the blocking one.
    """
    return StoredRows(client._scope, (lambda steps: wait(client._async.run(steps))) if wait else client._blocking.run)


# The next four functions turn an operation into a method of a client: blocking or for asyncio, and with one result or
# many.
def _blocking[**P, T](operation: Callable[Concatenate[Scope, P], Steps[T]]) -> Callable[Concatenate[_ClientBase, P], T]:
    @wraps(operation)
    def method(self: _ClientBase, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._blocking.run(operation(self._scope, *args, **kwargs))

    return method


def _iterating[**P, T](
    operation: Callable[Concatenate[Scope, P], Items[T]],
) -> Callable[Concatenate[_ClientBase, P], Generator[T]]:
    @wraps(operation)
    def method(self: _ClientBase, /, *args: P.args, **kwargs: P.kwargs) -> Generator[T]:
        return self._blocking.iterate(operation(self._scope, *args, **kwargs))

    return method


def _awaited[**P, T](
    operation: Callable[Concatenate[Scope, P], Steps[T]],
) -> Callable[Concatenate[_ClientBase, P], Pending[T]]:
    def method(self: _ClientBase, /, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, T]:
        return self._async.run(operation(self._scope, *args, **kwargs))

    return PendingMethod(method, operation)


def _async_iterating[**P, T](
    operation: Callable[Concatenate[Scope, P], Items[T]],
) -> Callable[Concatenate[_ClientBase, P], AsyncGenerator[T]]:
    @wraps(operation)
    def method(self: _ClientBase, /, *args: P.args, **kwargs: P.kwargs) -> AsyncGenerator[T]:
        return self._async.iterate(operation(self._scope, *args, **kwargs))

    return method


# For ``permitted`` of Django and SQLAlchemy. These are not methods, so they take the client as their first argument.
permitted_rows = _blocking(operations.permitted_rows)
permitted_rows_async = _awaited(operations.permitted_rows)


class Client(_ClientBase):
    """A blocking client.

    Create one for the whole application: threads may share it.
    """

    check = _blocking(operations.check)
    require = _blocking(operations.require)
    check_many = _blocking(operations.check_many)
    filter = _blocking(operations.filter_items)
    lookup_entities = _iterating(operations.lookup_entities)
    lookup_filter = _blocking(operations.lookup_filter)
    lookup_subjects = _blocking(operations.lookup_subjects)
    relationships = _iterating(data.relationships)
    attributes = _iterating(data.attributes)
    count = _blocking(data.count)
    current_token = _blocking(data.current_token)
    entities_page = _blocking(operations.entities_page)
    subjects_page = _blocking(operations.subjects_page)
    permissions = _blocking(operations.permissions)
    expand = _blocking(operations.expand)
    grants = _blocking(list_grants)
    explain = _blocking(operations.explain)
    write = _blocking(data.write)
    add = _blocking(data.add)
    delete = _blocking(data.delete)
    apply = _blocking(data.apply)
    preview = _blocking(previews.preview)
    plan_cascade = _blocking(cascade.plan_cascade)
    apply_cascade = _blocking(cascade.apply_cascade)
    write_schema = _blocking(administration.write_schema)
    read_schema = _blocking(administration.read_schema)
    create_tenant = _blocking(administration.create_tenant)
    delete_tenant = _blocking(administration.delete_tenant)
    tenants = _iterating(administration.tenants)
    erase = _blocking(administration.erase)
    watch = _iterating(watching.watch)

    def close(self) -> None:
        """Close the connections, and cancel the calls on them."""
        self._blocking.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClient(_ClientBase):
    """A client for asyncio, with the methods of ``Client``.

    It may be created before the event loop runs.
    """

    check = _awaited(operations.check)
    require = _awaited(operations.require)
    check_many = _awaited(operations.check_many)
    filter = _awaited(operations.filter_items)
    lookup_entities = _async_iterating(operations.lookup_entities)
    lookup_filter = _awaited(operations.lookup_filter)
    lookup_subjects = _awaited(operations.lookup_subjects)
    relationships = _async_iterating(data.relationships)
    attributes = _async_iterating(data.attributes)
    count = _awaited(data.count)
    current_token = _awaited(data.current_token)
    entities_page = _awaited(operations.entities_page)
    subjects_page = _awaited(operations.subjects_page)
    permissions = _awaited(operations.permissions)
    expand = _awaited(operations.expand)
    grants = _awaited(list_grants)
    explain = _awaited(operations.explain)
    write = _awaited(data.write)
    add = _awaited(data.add)
    delete = _awaited(data.delete)
    apply = _awaited(data.apply)
    preview = _awaited(previews.preview)
    plan_cascade = _awaited(cascade.plan_cascade)
    apply_cascade = _awaited(cascade.apply_cascade)
    write_schema = _awaited(administration.write_schema)
    read_schema = _awaited(administration.read_schema)
    create_tenant = _awaited(administration.create_tenant)
    delete_tenant = _awaited(administration.delete_tenant)
    tenants = _async_iterating(administration.tenants)
    erase = _awaited(administration.erase)
    watch = _async_iterating(watching.watch)

    async def close(self) -> None:
        """Close the connections of the running loop, and cancel the calls on them."""
        await self._async.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
