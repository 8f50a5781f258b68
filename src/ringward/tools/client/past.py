"""Provides a client that asks all its questions about one past moment."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from datetime import datetime
from typing import Any

import grpc

from ringward.proto.ringward.v1.past_pb2 import PastMoment, PastRequest, PastResponse
from ringward.sdk.errors import is_lost_token
from ringward.sdk.steps import Call, Pause, Receive
from ringward.tools.client.connection import CallFailed, NodeClient

_log = logging.getLogger(__name__)

_ASK = "/ringward.v1.Past/Ask"

# The field that has a method's request in a PastRequest, and its response in a PastResponse.
_FIELDS = {
    "/base.v1.Permission/Check": "check",
    "/base.v1.Permission/LookupEntity": "lookup_entity",
    "/base.v1.Permission/LookupSubject": "lookup_subject",
    "/base.v1.Permission/SubjectPermission": "subject_permission",
    "/base.v1.Data/ReadAttributes": "read_attributes",
    "/ringward.v1.Lookup/Subjects": "subjects",
    "/ringward.v1.Relationships/Read": "read_relationships",
    "/ringward.v1.Relationships/Count": "count_relationships",
    "/ringward.v1.Insight/Explain": "explain",
}


class PastClient(NodeClient):
    """Sends each call as a question of Past.Ask, so that code for the present reads the past unchanged.

    It shares the connection of ``node``. It logs the moment when the first answer arrives.

    Args:
        as_of: A time, or a snap token.

    Attributes:
        moment: The state that the answers are of; None before the first.
    """

    def __init__(self, node: NodeClient, as_of: datetime | str) -> None:
        super().__init__(node.channels, node.access, busy_wait_s=node.access.timeout_s)
        self.moment: PastMoment | None = None
        self._template = PastRequest(tenant_id=node.tenant)
        if isinstance(as_of, datetime):
            self._template.time.FromDatetime(as_of)
        else:
            self._template.snap_token = as_of

    def perform(self, step: Call | Pause | Receive, sleep: Callable[[float], object] = time.sleep) -> Any:
        """Return the response that a call had at the moment.

        Raises:
            CallFailed: The call failed. The code is never UNIMPLEMENTED, on which callers try Permify's method.
            TypeError: The step has no past form. Nothing was sent.
        """
        if not isinstance(step, Call) or step.method not in _FIELDS:
            raise TypeError(f"{step} cannot be asked about the past")
        field = _FIELDS[step.method]
        request = PastRequest(**{field: step.request})
        request.MergeFrom(self._template)
        try:
            response = super().perform(step._replace(method=_ASK, request=request, response=PastResponse), sleep)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.UNIMPLEMENTED:
                raise
            text = f"cannot answer for a past moment: {error}"
            raise CallFailed(text, grpc.StatusCode.FAILED_PRECONDITION) from error
        # A missing answer would read as "denied", or as an empty list.
        if not response.HasField(field):
            raise CallFailed(f"{self.address} sent a response without the field {field}", grpc.StatusCode.DATA_LOSS)
        earlier = self.moment
        if earlier is None:
            self._pin(response.moment)
        elif response.moment.snap_token != earlier.snap_token:
            self._ensure_not_lost(request, earlier)
        self.moment = response.moment
        # An erasure may also end between two pages.
        if self.moment.erased_subjects_missing and not (earlier and earlier.erased_subjects_missing):
            _log.info("subjects that were erased since are missing from the answer")
        return getattr(response, field)

    def _ensure_not_lost(self, request: PastRequest, earlier: PastMoment) -> None:
        """Raise CallFailed if a failover has changed the moment's state since an earlier answer.

        Tokens of the same state can differ, so only the node can tell.
        """
        request.snap_token = earlier.snap_token
        try:
            super().perform(Call(_ASK, request, PastResponse))
        except CallFailed as error:
            if is_lost_token(error):
                text = "a failover or a restore has lost writes of this moment meanwhile; run the command again"
                raise CallFailed(text, error.code) from error
            # A token may select an older schema than its time, which need not fit the question.
            if error.code not in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.INVALID_ARGUMENT):
                raise

    def _pin(self, moment: PastMoment) -> None:
        """Make all later calls ask for the moment of the first answer."""
        if self._template.HasField("time"):
            self._template.time.CopyFrom(moment.time)
        _log.info(f"as of {moment.time.ToJsonString()}, with schema version {moment.schema_version}")
