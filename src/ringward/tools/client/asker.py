"""Sends the checks and lookups of the commands check, lookup and filter, and words their results."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain
from typing import Any

import grpc

from ringward.convert import context_to_proto
from ringward.explain.explanation import UnknownId
from ringward.model.check import NO_CONTEXT, Context
from ringward.model.tuples import WILDCARD, EntityRef, RelationTuple, SubjectRef
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.insight_pb2 import ExplainRequest, ExplainResponse
from ringward.proto.ringward.v1.lookup_pb2 import FilterRequest, FilterResponse, LookupSubjectsResponse
from ringward.tools.client.connection import DEPTH, CallFailed, NodeClient
from ringward.tools.client.data_text import DataPattern
from ringward.tools.client.pages import pages

_UNUSED_ID = "_"  # an entity without rows costs a lookup least
_SUBJECTS = "/ringward.v1.Lookup/Subjects"


@dataclass(frozen=True, slots=True)
class Asker:
    """Sends checks and lookups to one node, with the same context and metadata each time.

    Every call may raise CallFailed.
    """

    node: NodeClient
    metadata: dict[str, Any]
    context: base_pb2.Context | None
    warn: Callable[[str], object]

    @classmethod
    def of(
        cls, node: NodeClient, context: Context, *, schema_version: str, snap_token: str, warn: Callable[[str], object]
    ) -> Asker:
        """Create one that asks at exactly the state of a snap token, if there is one."""
        metadata = {"schema_version": schema_version, "snap_token": snap_token, "depth": DEPTH}
        node = node.at_snapshot() if snap_token else node
        return cls(node, metadata, None if context == NO_CONTEXT else context_to_proto(context), warn)

    def answer(self, question: RelationTuple) -> tuple[RelationTuple, bool]:
        """Return the question and whether it is allowed; the tuple's relation is the permission to check."""
        request = pb.PermissionCheckRequest(
            tenant_id=self.node.tenant,
            metadata=pb.PermissionCheckRequestMetadata(**self.metadata),
            entity=base_pb2.Entity(type=question.entity_type, id=question.entity_id),
            permission=question.relation,
            subject=_subject(question),
            context=self.context,
        )
        answer = self.node.call("/base.v1.Permission/Check", request, pb.PermissionCheckResponse)
        return question, answer.can == base_pb2.CHECK_RESULT_ALLOWED

    def entities(self, asked: DataPattern) -> Iterator[str]:
        """Yield the entities on which the subject has the permission."""
        request = pb.PermissionLookupEntityRequest(
            tenant_id=self.node.tenant,
            metadata=pb.PermissionLookupEntityRequestMetadata(**self.metadata),
            entity_type=asked.entity_type,
            permission=asked.relation,
            subject=_subject(asked),
            context=self.context,
        )
        for page in pages(self.node, "/base.v1.Permission/LookupEntity", request, pb.PermissionLookupEntityResponse):
            yield from (f"{asked.entity_type}:{entity_id}" for entity_id in page.entity_ids)

    def filter(self, asked: DataPattern, columns: Sequence[str]) -> FilterResponse:
        """Return the condition that selects the entities on which the subject has the permission."""
        request = FilterRequest(
            tenant_id=self.node.tenant,
            metadata=pb.PermissionLookupEntityRequestMetadata(**self.metadata),
            entity_type=asked.entity_type,
            permission=asked.relation,
            subject=_subject(asked),
            context=self.context,
            columns=columns,
        )
        return self.node.call("/ringward.v1.Lookup/Filter", request, FilterResponse)

    def subjects(self, asked: DataPattern) -> Iterator[str]:
        """Yield the subjects that have the permission on the entity, or a wildcard followed by its exceptions."""
        request = self._subjects_request(asked, asked.entity_id)
        userset = f"#{asked.subject_relation}" if asked.subject_relation else ""
        exact = pages(self.node, _SUBJECTS, request, LookupSubjectsResponse)
        first = _first_page(exact)
        # Fall back to the lookup of Permify's API, which lists only the subjects that occur in the data.
        if first is None:
            known = pages(self.node, "/base.v1.Permission/LookupSubject", request, pb.PermissionLookupSubjectResponse)
            yield from (f"{asked.subject_type}:{one}{userset}" for page in known for one in page.subject_ids)
            return
        rest = chain((first,), exact)
        if not first.everyone:
            for one in chain.from_iterable(page.subject_ids for page in rest):
                if one == WILDCARD:
                    self.warn(
                        f"{asked.subject_type}:*{userset} is one subject with the id *, and does not mean everyone"
                    )
                yield f"{asked.subject_type}:{one}{userset}"
            return
        # Read all exceptions first: a failure must not leave the wildcard printed without them.
        excluded = [one for page in rest for one in page.excluded_ids]
        yield f"{asked.subject_type}:{WILDCARD}{userset}"
        yield from (f"except {asked.subject_type}:{one}{userset}" for one in excluded)

    def permissions(self, entity: EntityRef, subject: SubjectRef) -> Iterator[str]:
        """Yield the permissions that the subject has on the entity, sorted by name."""
        request = pb.PermissionSubjectPermissionRequest(
            tenant_id=self.node.tenant,
            metadata=pb.PermissionSubjectPermissionRequestMetadata(only_permission=True, **self.metadata),
            entity=base_pb2.Entity(type=entity.type, id=entity.id),
            subject=base_pb2.Subject(type=subject.type, id=subject.id, relation=subject.relation),
            context=self.context,
        )
        method = "/base.v1.Permission/SubjectPermission"
        results = self.node.call(method, request, pb.PermissionSubjectPermissionResponse).results
        allowed = sorted(name for name, result in results.items() if result == base_pb2.CHECK_RESULT_ALLOWED)
        if results and not allowed:
            self.ensure_subject_type(RelationTuple(*entity, min(results), *subject))
        yield from allowed

    def ensure_subject_type(self, asked: RelationTuple) -> None:
        """Raise CallFailed if the schema lacks the subject's type, which a denial does not tell.

        A lookup of subjects refuses such a type, and needs no further role as a read of the schema would.
        """
        request = self._subjects_request(asked, _UNUSED_ID)
        request.page_size = 1
        try:
            self.node.call(_SUBJECTS, request, LookupSubjectsResponse)
        except CallFailed as error:
            # The question itself was answered, so any other error is of this lookup alone.
            names = (asked.subject_type, asked.subject_relation)
            if error.reason.endswith("_NOT_FOUND") and any(repr(name) in str(error) for name in names):
                raise

    def warn_of_unknown_ids(self, asked: DataPattern) -> None:
        """Warn if the id in a lookup occurs nowhere in the tenant; do nothing if the caller may not use Explain."""
        request = ExplainRequest(
            tenant_id=self.node.tenant,
            metadata=pb.PermissionCheckRequestMetadata(**self.metadata),
            entity=base_pb2.Entity(type=asked.entity_type, id=asked.entity_id or WILDCARD),
            permission=asked.relation,
            subject=base_pb2.Subject(type=asked.subject_type, id=asked.subject_id or WILDCARD),
            context=self.context,
        )
        with suppress(CallFailed):
            for one in self.node.call("/ringward.v1.Insight/Explain", request, ExplainResponse).unknown_ids:
                self.warn(str(UnknownId(EntityRef(one.entity.type, one.entity.id), one.similar_ids)))

    def _subjects_request(
        self, asked: RelationTuple | DataPattern, entity_id: str
    ) -> pb.PermissionLookupSubjectRequest:
        return pb.PermissionLookupSubjectRequest(
            tenant_id=self.node.tenant,
            metadata=pb.PermissionLookupSubjectRequestMetadata(**self.metadata),
            entity=base_pb2.Entity(type=asked.entity_type, id=entity_id),
            permission=asked.relation,
            subject_reference=base_pb2.RelationReference(type=asked.subject_type, relation=asked.subject_relation),
            context=self.context,
        )


def _first_page(found: Iterator[LookupSubjectsResponse]) -> LookupSubjectsResponse | None:
    """Return the first page, or None if a rule fails or the server is Permify, which lacks the call.

    This call also evaluates rules for a subject that occurs in no data. If a rule fails only for that one, a lookup of
    the stored subjects still succeeds.
    """
    try:
        return next(found)
    except CallFailed as error:
        if error.code not in {grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.INVALID_ARGUMENT}:
            raise
        return None


def _subject(asked: RelationTuple | DataPattern) -> base_pb2.Subject:
    return base_pb2.Subject(type=asked.subject_type, id=asked.subject_id, relation=asked.subject_relation)
