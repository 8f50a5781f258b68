"""Verifies that a database still has the writes that it has acknowledged, which a failover or a restore can lose.

A snap token names its epoch, and a node refuses a read at a token whose write is lost (docs/adr/0029). So the ledger
keeps the token of each write, and reads at them when the epoch changes and when the work ends. It begins with the
newest, since a surviving write implies all that it saw.

A token that is too old says nothing by itself. Its write has survived if its epoch is still the current one, or if a
later *checkpoint* has: a state at which the ledger had found all earlier writes. Otherwise its fate is unknown.

Writes of schemas, bundles and tenants have no token, so they are read back. Tokens of Permify have no epoch, and are
ignored.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from functools import cache, partial
from threading import RLock
from typing import Any, NamedTuple

import grpc

from ringward.model.errors import InvalidRequest
from ringward.model.snapshot import Snapshot, decode_snap_token
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.backup_pb2 import BackupReadTenantRequest, BackupReadTenantResponse
from ringward.sdk.errors import TokenRefusal, token_refusal
from ringward.sdk.steps import Call
from ringward.tools.client.change_request import write_request
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.pages import PAGE_SIZE
from ringward.tools.client.retries import TRANSIENT, RetryingCaller
from ringward.tools.transfer.refusals import if_found, if_implemented

_SINGLE_ATTEMPT_S = 3.0  # a command that was told to stop may be killed soon after
_MIN_POLL_PAUSE_S = 5.0
_POLL_SHARE_OF_TIME = 0.05
_MAX_POLLED_RECEIPTS = 20_000

_NO_ROWS = base_pb2.AttributeFilter(entity=base_pb2.EntityFilter(type="_", ids=["_"]))


class WriteReceipt(NamedTuple):
    """The snap token of a write or of a checkpoint.

    Attributes:
        position: The ledger's ``position`` at the time.
    """

    token: str
    is_checkpoint: bool = False
    position: str = ""


class WrittenDefinitions(NamedTuple):
    """What a tenant must have besides its rows.

    Attributes:
        versions: The ids of schema versions.
        former_bundles: For each bundle that was changed or deleted, what a loss would bring back; None if it is new.
            Any other content is a later change by an application.
        name: The name under which it is registered; None if that was not written.
    """

    versions: Collection[str] = ()
    former_bundles: Mapping[str, base_pb2.DataBundle | None] = {}
    name: str | None = None


class WritesLost(CallFailed):
    """The database lacks acknowledged writes.

    Attributes:
        receipts: Those of the lost writes of rows, oldest first.
    """

    def __init__(self, text: str, receipts: Sequence[WriteReceipt]) -> None:
        super().__init__(text, grpc.StatusCode.DATA_LOSS)
        self.receipts = receipts


class WritesUnverified(WritesLost):
    """The database may lack acknowledged writes, and can no longer tell."""


class WriteLedger:
    """Keeps track of the writes to one database.

    It is thread-safe. Its methods raise WritesLost, and CallFailed if the node cannot be asked.

    Attributes:
        receipts: Oldest first. A resumed run begins with those of the last one.
        checkpoint: The token of this run's newest checkpoint, if any.
        position: Where the work would have to resume if the next write were lost; only the caller interprets it.
    """

    def __init__(self, node: NodeClient) -> None:
        self.receipts: list[WriteReceipt] = []
        self.checkpoint = ""
        self.position = ""
        self._node = node.acting_for(node.access.token, node.tenant)
        self._node.on_write = None  # the ledger's own empty writes do not count
        self._definitions: dict[str, WrittenDefinitions] = {}
        self._lock = RLock()
        self._may_have_loss = False
        self._poll_at_s = time.monotonic() + _MIN_POLL_PAUSE_S

    def track(self, node: NodeClient) -> None:
        """From now on, ``add`` each write of rows that a client makes, so that its calls may raise WritesLost."""
        earlier_hook = node.on_write

        def on_write(client: NodeClient, call: Call, response: Any) -> None:
            if earlier_hook:
                earlier_hook(client, call, response)
            if response is not None:
                # Any tenant serves to test a token, but the key may be limited to some.
                self._node.tenant = call.request.tenant_id
                self.add([response.snap_token])

        node.on_write = on_write

    def add(self, tokens: Iterable[str]) -> None:
        """Record writes of rows, and look for a loss if the epoch has changed."""
        with self._lock:
            added = [WriteReceipt(token, position=self.position) for token in tokens if epoch_of(token)]
            epochs = {epoch_of(each.token) for each in (*self.receipts[-1:], *added)}
            self.receipts += added
            if len(epochs) > 1 or self._may_have_loss:
                self.look_for_loss()

    def expect(self, tenant: str, definitions: WrittenDefinitions) -> None:
        """Record a tenant's definitions, in place of earlier ones."""
        with self._lock:
            self._definitions[tenant] = definitions

    def clear(self) -> None:
        """Forget all writes."""
        with self._lock:
            self.receipts = []
            self._definitions.clear()

    def look_for_loss(self, *, retries: bool = True) -> Sequence[WriteReceipt]:
        """Raise WritesLost if anything is lost, and return the receipts of the writes whose fate is unknown."""
        if retries:
            caller = RetryingCaller(self._node)
        else:
            caller = RetryingCaller(self._node, retried_codes=frozenset(), timeout_s=_SINGLE_ATTEMPT_S)
        with self._lock:
            # Assume a loss until this ends well, so that no later write passes in the same new epoch.
            self._may_have_loss = True
            head = _read_tenant(caller, self._node.tenant) if self.receipts else None
            lost, unknown = _lost_and_unknown(caller, self._node.tenant, self.receipts)
            missing = [text for each in self._definitions.items() for text in _missing_definitions(caller, *each)]
            # Permify may have read the definitions from a replica that lags.
            if lost or (missing and self._node.is_ringward()):
                parts = [f"{len(lost)} of the acknowledged writes", *missing] if lost else missing
                problem = f"the database has lost {', '.join(parts[:3])}, as in a failover or a restore"
                raise WritesLost(f"{self._node.address}: {problem}", lost)
            self._may_have_loss = False
            if head and not unknown and epoch_of(head.snap_token) and head.snap_token != self.checkpoint:
                self.checkpoint = head.snap_token
                self.receipts.append(WriteReceipt(head.snap_token, is_checkpoint=True, position=self.position))
            return unknown

    def verify(self, *, retries: bool = True) -> None:
        """Raise WritesLost, or its subclass WritesUnverified, unless all writes are known to have survived."""
        if unknown := self.look_for_loss(retries=retries):
            raise WritesUnverified(
                f"{self._node.address}: cannot verify {len(unknown)} of the acknowledged writes: the database has"
                " restarted or failed over since, and their snap tokens have expired",
                unknown,
            )

    def poll(self) -> None:
        """Verify now and then, and bound the memory, for work that has no end; an outage is no error here."""
        begun_s = time.monotonic()
        if begun_s < self._poll_at_s:
            return
        pause_s = _MIN_POLL_PAUSE_S
        try:
            self.verify(retries=False)
        except CallFailed as error:
            if error.code not in TRANSIENT:
                raise
        else:
            pause_s = max(pause_s, (time.monotonic() - begun_s) / _POLL_SHARE_OF_TIME)
            self._merge_oldest()
        self._poll_at_s = time.monotonic() + pause_s

    def _merge_oldest(self) -> None:
        """Replace the oldest receipts with one write that has the last one's token and the first one's position."""
        with self._lock:
            if oldest := self.receipts[:-_MAX_POLLED_RECEIPTS]:
                self.receipts[: len(oldest)] = [WriteReceipt(oldest[-1].token, position=oldest[0].position)]


def epoch_of(token: str) -> int:
    """Return the epoch of a snap token, or 0 if it has none."""
    try:
        return decode_snap_token(token).epoch
    except InvalidRequest:  # another system's
        return 0


class _Fate(Enum):
    KEPT = auto()
    LOST = auto()
    UNKNOWN = auto()


_FATE_BY_REFUSAL = {
    TokenRefusal.LOST: _Fate.LOST,
    TokenRefusal.FOREIGN: _Fate.LOST,
    TokenRefusal.ERASED: _Fate.KEPT,  # said only of a state that the database has had
    TokenRefusal.EXPIRED: _Fate.UNKNOWN,
}


def _lost_and_unknown(
    caller: RetryingCaller, tenant: str, receipts: Sequence[WriteReceipt]
) -> tuple[list[WriteReceipt], list[WriteReceipt]]:
    """Return the receipts of the lost writes and of those whose fate is unknown, each oldest first."""
    current_epoch = cache(partial(_current_epoch, caller, tenant))
    survivors: list[Snapshot] = []
    others: dict[_Fate, list[WriteReceipt]] = {_Fate.LOST: [], _Fate.UNKNOWN: []}
    for receipt in reversed(receipts):
        snapshot = decode_snap_token(receipt.token)
        ids = (snapshot.xmax - 1, *snapshot.late)
        is_seen = any(each.epoch == snapshot.epoch and all(map(each.sees, ids)) for each in survivors)
        fate = _Fate.KEPT if is_seen else _fate_of(caller, tenant, receipt.token)
        if fate is _Fate.UNKNOWN and snapshot.epoch == current_epoch():
            fate = _Fate.KEPT
        if receipt.is_checkpoint:
            # A lost checkpoint is no loss of ours: it includes the writes of others.
            if fate is _Fate.KEPT:
                break
        elif fate is not _Fate.KEPT:
            others[fate].append(receipt)
        elif not is_seen:
            survivors.append(snapshot)
    return others[_Fate.LOST][::-1], others[_Fate.UNKNOWN][::-1]


def _fate_of(caller: RetryingCaller, tenant: str, token: str) -> _Fate:
    request = pb.AttributeReadRequest(tenant_id=tenant, metadata={"snap_token": token}, filter=_NO_ROWS, page_size=1)
    try:
        caller.call("/base.v1.Data/ReadAttributes", request, pb.AttributeReadResponse)
    except CallFailed as error:
        if refusal := token_refusal(error):
            return _FATE_BY_REFUSAL[refusal]
        raise
    return _Fate.KEPT


def _current_epoch(caller: RetryingCaller, tenant: str) -> int:
    """Return the epoch of an empty write, or 0 without a schema; a read shows only that of the last write."""
    with if_found():
        written = caller.call("/base.v1.Data/Write", write_request(tenant, [], ""), pb.DataWriteResponse)
        return epoch_of(written.snap_token)
    return 0


def _read_tenant(caller: RetryingCaller, tenant: str) -> BackupReadTenantResponse | None:
    with if_implemented():
        request = BackupReadTenantRequest(tenant_id=tenant)
        return caller.call("/ringward.v1.Backup/ReadTenant", request, BackupReadTenantResponse)
    return None


def _missing_definitions(caller: RetryingCaller, tenant: str, written: WrittenDefinitions) -> Iterator[str]:
    """Yield a description of each definition that the tenant lacks."""
    found = None if written.name is None else _read_tenant(caller, tenant)
    if found and not (found.HasField("tenant") and found.tenant.name == written.name):
        yield f"the registration of tenant {tenant!r}"
    if written.versions:
        for version in sorted(set(written.versions) - _stored_versions(caller, tenant)):
            yield f"the schema version {version} of tenant {tenant!r}"
    for name, former in written.former_bundles.items():
        if _stored_bundle(caller, tenant, name) == former:
            yield f"the last change of the bundle {name!r} of tenant {tenant!r}"


def _stored_versions(caller: RetryingCaller, tenant: str) -> set[str]:
    request = pb.SchemaListRequest(tenant_id=tenant, page_size=PAGE_SIZE)
    with if_found():
        listed = caller.pages(Call("/base.v1.Schema/List", request, pb.SchemaListResponse))
        return {each.version for page in listed for each in page.schemas}
    return set()


def _stored_bundle(caller: RetryingCaller, tenant: str, name: str) -> base_pb2.DataBundle | None:
    with if_found():
        request = pb.BundleReadRequest(tenant_id=tenant, name=name)
        return caller.call("/base.v1.Bundle/Read", request, pb.BundleReadResponse).bundle
    return None
