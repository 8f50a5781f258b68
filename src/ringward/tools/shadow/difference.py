"""Finds the cause of two different answers: a documented difference, different data, or unknown.

A difference is split into single checks. These are matched against the known differences between Permify and
Ringward, then against the stored data that they depend on, which is read from both systems.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import Any

from ringward.convert import attribute_from_proto
from ringward.model.errors import AuthzError
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import CallFailed
from ringward.tools.client.pages import PAGE_SIZE, pages, read_schema, schema_versions
from ringward.tools.shadow.answers import (
    STREAM,
    CallFailure,
    ComparableCall,
    Decisions,
    ExpandedTree,
    FoundIds,
    SystemAnswer,
    question_of,
)
from ringward.tools.shadow.known_differences import (
    LIST_AND_CHECK,
    NO_LONGER_FITS,
    NOT_FOUND,
    OLDER_STATE,
    SCOPE_IGNORED,
    STORED_BEFORE_CONTEXT,
    USERSETS_LISTED,
    conflicts_with_stored,
    known_failure,
)
from ringward.tools.shadow.report import AnswerDifference
from ringward.tools.shadow.scenario import StoredAround, describe_stored_difference, read_around, validation_file
from ringward.tools.shadow.system import ComparedSystem, CoveredIds
from ringward.tools.shadow.token_filter import is_ringward_token

_MAX_QUESTIONS = 10
_MAX_PAGES = 20
_MAX_FILES = 100
_WORDS = {True: "allowed", False: "denied"}


def answers_agree(call: ComparableCall, first: SystemAnswer, second: SystemAnswer) -> bool:
    """Return whether two answers agree.

    Errors are compared by status code, and lookups only over the ids that the call's page covers.
    """
    match first, second:
        case CallFailure(), CallFailure():
            return first.code is second.code
        case FoundIds(), FoundIds():
            covered = _covered(call, first, second)
            return covered.among(first.ids) == covered.among(second.ids)
    return first == second


def difference_of(call: ComparableCall, first: SystemAnswer, second: SystemAnswer, *, cause: str) -> AnswerDifference:
    """Describe two different answers by the first question on which they disagree."""
    disputed = _disputed(call, first, second)
    verdict = next(iter(disputed.values()), None)
    return AnswerDifference(
        question=_title(call, disputed),
        primary=_describe_answer(first, verdict),
        second=_describe_answer(second, None if verdict is None else not verdict),
        cause=cause,
    )


class DifferenceExplainer:
    """Explains differences by querying both systems.

    Its methods block, so call them on a thread.

    Args:
        folder: Where scenarios are saved, 100 at most.
    """

    def __init__(self, first: ComparedSystem, second: ComparedSystem, folder: Path) -> None:
        self._first = first
        self._second = second
        self._folder = folder
        self._saved = 0

    def explain(self, call: ComparableCall, first: SystemAnswer, second: SystemAnswer) -> str | AnswerDifference:
        """Return the name of a known difference between Permify and Ringward, or else the difference with its cause."""
        disputed = _disputed(call, first, second)
        found = difference_of(call, first, second, cause="")
        version = call.request.metadata.schema_version
        try:
            for system in (self._first, self._second):
                if version and version not in schema_versions(system.client_for(call)):
                    return replace(found, cause=f"{system.name} lacks schema version {version}")
            if known := self._known_by_answers(call, first, second, disputed):
                return known
            stored = (
                read_around(self._first.client_for(call), list(disputed), version=version),
                read_around(self._second.client_for(call), list(disputed), version=version),
            )
            cause = describe_stored_difference(*stored, name=self._second.name)
            # Only equal schemas and data leave the systems' own behaviour as the cause.
            if not cause:
                if known := self._known_by_data(call, stored, disputed):
                    return known
                unfit = stored[0].unfit | stored[1].unfit
                if self._permify() and unfit:
                    cause = f"{NO_LONGER_FITS}, such as {min(map(str, unfit))}"
            found = replace(found, cause=cause or "schema and data are the same")
            return replace(found, file=self._save(call, found, stored[0], disputed))
        except (AuthzError, CallFailed, NotPrintable) as error:
            return replace(found, cause=f"the cause was not found: {error}")
        except OSError as error:
            return replace(found, cause=f"{found.cause}; no scenario was saved: {error}")

    def explain_token(self, call: ComparableCall, first: SystemAnswer, second: SystemAnswer) -> str | AnswerDifference:
        """Explain, as ``explain`` does, why the second system agrees only without the call's snap token.

        Raises:
            CallFailed: A system could not be identified.
        """
        token = call.request.metadata.snap_token
        # Each product honours its own snap tokens, and may answer at the older state that one names.
        is_issuer = self._permify() is not None and self._second.is_ringward() == is_ringward_token(token)
        if is_issuer and not isinstance(second, CallFailure):
            return OLDER_STATE
        return difference_of(call, first, second, cause=f"{self._second.name} agrees only without snap token {token}")

    def _known_by_answers(
        self, call: ComparableCall, first: SystemAnswer, second: SystemAnswer, disputed: Mapping[RelationTuple, bool]
    ) -> str:
        """Return the known difference that explains the answers, or "" if there is none.

        For calls with several questions, single checks on Permify must confirm it.

        Raises:
            CallFailed: A system could not be queried.
        """
        permify = self._permify()
        if permify is None:
            return ""
        permify_is_first = permify is self._first
        theirs, ours = (first, second) if permify_is_first else (second, first)
        if isinstance(theirs, CallFailure) or isinstance(ours, CallFailure):
            is_unknown = any(isinstance(answer, CallFailure) and NOT_FOUND in answer.text for answer in (theirs, ours))
            permify_failed = isinstance(theirs, CallFailure)
            # "Not found" is a known difference only if Permify fails although its schema has the names, or answers
            # although it lacks them.
            if is_unknown and _has_names(permify, call) != permify_failed:
                return ""  # the schemas differ
            return known_failure(theirs, ours)
        if permify_is_first and call.rpc == STREAM and call.request.scope:
            return SCOPE_IGNORED
        if isinstance(call.request, pb.PermissionCheckRequest | pb.PermissionExpandRequest):
            return ""
        reasons = set()
        for question, answer in permify.check(disputed, call).items():
            # ``disputed`` holds the first system's verdicts, and the second's are the opposite.
            permify_allowed = disputed[question] if permify_is_first else not disputed[question]
            ringwards = Decisions({question: not permify_allowed})
            # Permify's BulkCheck reports a failed item as denied.
            if isinstance(answer, CallFailure):
                reasons.add(known_failure(answer, ringwards))
            elif isinstance(theirs, FoundIds) and answer == ringwards:
                reasons.add(LIST_AND_CHECK)
            elif permify_allowed and _is_listed_userset(permify, call, question):
                reasons.add(USERSETS_LISTED)
            else:
                reasons.add("")
        # The empty string sorts first: one unexplained question leaves the whole call unexplained.
        return min(reasons, default="")

    def _known_by_data(
        self, call: ComparableCall, stored: tuple[StoredAround, StoredAround], disputed: Mapping[RelationTuple, bool]
    ) -> str:
        """Return the known difference that the stored data explains, given that both systems have the same data."""
        permify = self._permify()
        if permify is None:
            return ""
        permify_is_first = permify is self._first
        theirs = stored[0] if permify_is_first else stored[1]
        # ``disputed`` holds the first system's verdicts, and the second's are the opposite.
        only_permify_allows = all(disputed.values()) if permify_is_first else not any(disputed.values())
        if theirs.unfit and only_permify_allows:
            return NO_LONGER_FITS
        contextual = map(attribute_from_proto, call.request.context.attributes)
        return STORED_BEFORE_CONTEXT if conflicts_with_stored(contextual, theirs.fit) else ""

    def _permify(self) -> ComparedSystem | None:
        """Return the system that is Permify if the other is Ringward, else None."""
        if self._first.is_ringward() is self._second.is_ringward():
            return None
        return self._second if self._first.is_ringward() else self._first

    def _save(
        self,
        call: ComparableCall,
        found: AnswerDifference,
        stored: StoredAround,
        disputed: Mapping[RelationTuple, bool],
    ) -> str:
        """Write the scenario and return its path, or raise OSError.

        Nothing is written, and the path is empty, if enough files are saved or the scenario would assert nothing.
        """
        if not disputed or isinstance(call.answer, CallFailure) or self._saved == _MAX_FILES:
            return ""
        name = re.sub(r"[^\w.-]+", "-", found.question, flags=re.ASCII)[:60].strip("-")
        digest = sha256(f"{call.request.tenant_id} {found.question}".encode()).hexdigest()[:8]
        path = self._folder / f"{name}-{digest}.yaml"
        description = (
            f"{found.primary} by {self._first.name}, {found.second} by {self._second.name}; {found.cause}; "
            f"tenant {call.request.tenant_id}"
        )
        self._folder.mkdir(parents=True, exist_ok=True)
        path.write_text(validation_file(stored, disputed, call.request, description=description), encoding="utf-8")
        self._saved += 1
        return str(path)


def _covered(call: ComparableCall, first: FoundIds, second: FoundIds) -> CoveredIds:
    """Return the range of ids that the call's page covers, as far as both answers reach."""
    covered = CoveredIds.of(call.request, call.answer if isinstance(call.answer, FoundIds) else first)
    ends = [covered.last, *(found.ids[-1] for found in (first, second) if found.ids and not found.is_last)]
    return replace(covered, last=min((end for end in ends if end is not None), default=None))


def _disputed(call: ComparableCall, first: SystemAnswer, second: SystemAnswer) -> dict[RelationTuple, bool]:
    """Return up to _MAX_QUESTIONS checks on which the answers disagree, each with the first answer's verdict."""
    match first, second:
        case Decisions(allowed), _:
            others = second.allowed if isinstance(second, Decisions) else {}
            found = ((question, verdict) for question, verdict in allowed.items() if others.get(question) != verdict)
        case FoundIds(), FoundIds() | CallFailure():
            other = second if isinstance(second, FoundIds) else FoundIds((), True)
            covered = _covered(call, first, other)
            ids = covered.among(first.ids), covered.among(other.ids)
            found = ((_question_about(call.request, id_), id_ in ids[0]) for id_ in sorted(ids[0] ^ ids[1]))
        case ExpandedTree(text), ExpandedTree(other_text):
            subjects = set(_subjects_in(json.loads(text))), set(_subjects_in(json.loads(other_text)))
            entity = call.request.entity
            found = (
                (RelationTuple(entity.type, entity.id, call.request.permission, *subject), subject in subjects[0])
                for subject in sorted(subjects[0] ^ subjects[1])
            )
        case _:
            return {}
    return dict(islice(found, _MAX_QUESTIONS))


def _question_about(request: Any, found_id: str) -> RelationTuple:
    """Return the check that corresponds to one id in a lookup's answer."""
    if isinstance(request, pb.PermissionLookupEntityRequest):
        subject = request.subject
        return RelationTuple(
            request.entity_type, found_id, request.permission, subject.type, subject.id, subject.relation
        )
    kind = request.subject_reference
    return RelationTuple(request.entity.type, request.entity.id, request.permission, kind.type, found_id, kind.relation)


def _subjects_in(tree: Any) -> Iterator[tuple[str, str, str]]:
    """Yield all subjects in the leaves of an expanded tree."""
    if isinstance(tree, list):
        for item in tree:
            yield from _subjects_in(item)
    elif isinstance(tree, dict):
        for subject in tree.get("leaf", {}).get("subjects", {}).get("subjects", ()):
            yield subject["type"], subject["id"], subject.get("relation", "")
        yield from _subjects_in(tree.get("expand", {}).get("children", ()))


def _is_listed_userset(permify: ComparedSystem, call: ComparableCall, question: RelationTuple) -> bool:
    """Return whether a lookup of plain subjects found one that is stored only as a userset, like ``team:a#member``."""
    if not isinstance(call.request, pb.PermissionLookupSubjectRequest) or question.subject_relation:
        return False
    node = permify.client_for(call)
    request = pb.RelationshipReadRequest(
        tenant_id=node.tenant,
        metadata=pb.RelationshipReadRequestMetadata(),
        filter=base_pb2.TupleFilter(
            subject=base_pb2.SubjectFilter(type=question.subject_type, ids=[question.subject_id])
        ),
        page_size=PAGE_SIZE,
    )
    found = pages(node, "/base.v1.Data/ReadRelationships", request, pb.RelationshipReadResponse)
    relations = {row.subject.relation for page in islice(found, _MAX_PAGES) for row in page.tuples}
    return bool(relations) and "" not in relations


def _has_names(system: ComparedSystem, call: ComparableCall) -> bool:
    """Return whether the system's schema has the call's entity type, and its permission if it names one."""
    request = call.request
    schema = read_schema(system.client_for(call), request.metadata.schema_version)
    definition = schema.entity_definitions.get(getattr(request, "entity_type", "") or request.entity.type)
    name = getattr(request, "permission", "")
    return definition is not None and (not name or name in definition.references)


def _title(call: ComparableCall, disputed: Mapping[RelationTuple, bool]) -> str:
    """Return the title of a difference: its first question and how many follow, or else the RPC and entity type."""
    if disputed:
        more = f" and {len(disputed) - 1} more" if len(disputed) > 1 else ""
        return f"{next(iter(disputed))}{more}"
    request = call.request
    if isinstance(request, pb.PermissionCheckRequest):
        return str(question_of(request))
    return f"{call.rpc.rpartition('/')[2]} of {getattr(request, 'entity_type', '') or request.entity.type}"


def _describe_answer(answer: SystemAnswer, verdict: bool | None = None) -> str:
    if isinstance(answer, CallFailure):
        return f"refused ({answer.text or answer.code.name})"
    return "answered" if verdict is None else _WORDS[verdict]
