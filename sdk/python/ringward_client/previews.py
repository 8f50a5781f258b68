"""Asks who would gain and who would lose access by a change, as a generator of steps."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal

from .contract import message
from .data import change_fields
from .operations import Scope, ensure_complete, read_policy
from .steps import Call, Steps, retried
from .values import Fact, Selection

type _Kind = Literal["gain", "loss", "possible_gain", "possible_loss", "undecided"]

_KINDS: Mapping[int, _Kind] = {1: "gain", 2: "loss", 3: "possible_gain", 4: "possible_loss"}


@dataclass(frozen=True, slots=True)
class ChangedCheck:
    """A check whose answer changes. An empty id stands for any id that occurs in no stored data."""

    entity_id: str
    subject_id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessChange:
    """Checks of one permission, for one type of subject, whose answers change in the same way.

    Attributes:
        kind: The kinds other than ``gain`` and ``loss`` are for checks that need context data, or fail.
        subject_type: Such as ``user`` or ``team#member``; empty for the types that only an attribute or a rule allows.
        everyone: Whether subjects that occur in no stored data are affected too.
        subjects: How many subjects are affected on some entity. With ``everyone``, how many are affected on none.
        entities: How many stored entities have an affected subject.
        unstored_entities: Whether entities without stored data are affected too.
        as_of: Set if access differs in this way only at a later time, when a changed relationship starts or ends.
    """

    kind: _Kind
    subject_type: str
    everyone: bool
    subjects: int
    entities: int
    unstored_entities: bool
    examples: tuple[ChangedCheck, ...]
    as_of: datetime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class PermissionImpact:
    """How a change affects one permission.

    Attributes:
        permission: Such as ``document.view``.
        may_widen: Whether a gain was found, or cannot be ruled out.
        may_narrow: The same for a loss.
        incomplete: Why some entities were not compared; empty if all were.
        summary: The result as lines for people.
    """

    permission: str
    may_widen: bool
    may_narrow: bool
    incomplete: str
    changes: tuple[AccessChange, ...]
    summary: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Preview:
    """Who would gain and who would lose access by a change.

    Attributes:
        may_widen: Whether anyone gains any permission, or may.
        may_narrow: Whether anyone loses any, or may.
        permissions: Those that change, or may.
        snap_token: The state to which the change was applied.
    """

    may_widen: bool
    may_narrow: bool
    permissions: tuple[PermissionImpact, ...]
    snap_token: str


def preview(
    scope: Scope,
    *,
    must_exist: Iterable[Selection] = (),
    must_not_exist: Iterable[Selection] = (),
    delete: Iterable[Selection] = (),
    write: Iterable[Fact] = (),
    examples: int = 5,
) -> Steps[Preview]:
    """Return who would gain and who would lose access if ``apply`` made this change, and change nothing.

    The API key needs the role ``read``. What the node cannot compare within the client's timeout is ``incomplete``.

    Args:
        examples: How many subjects to name for each change, up to 1 000.

    Raises:
        PreconditionFailed: A precondition does not hold. Other errors of ``apply`` are raised too.
    """
    fields = change_fields(must_exist=must_exist, must_not_exist=must_not_exist, delete=delete, write=write)
    request = message("ringward.v1.PreviewApplyRequest")(tenant_id=scope.tenant, examples=examples, **fields)
    call = Call("/ringward.v1.Preview/PreviewApply", request, message("ringward.v1.PreviewResponse"), scope.timeout_s)
    response = yield from retried(call, read_policy, scope.read_budget)
    ensure_complete(scope, bool(response.snap_token), "a snap token")
    permissions = tuple(_impact_of(each) for each in response.results if each.may_widen or each.may_narrow)
    return Preview(
        may_widen=any(each.may_widen for each in permissions),
        may_narrow=any(each.may_narrow for each in permissions),
        permissions=permissions,
        snap_token=response.snap_token,
    )


def _impact_of(found: Any) -> PermissionImpact:
    return PermissionImpact(
        permission=f"{found.entity_type}.{found.permission}",
        may_widen=found.may_widen,
        may_narrow=found.may_narrow,
        incomplete=found.incomplete,
        changes=tuple(map(_change_of, found.changes)),
        summary=tuple(found.summary),
    )


def _change_of(found: Any) -> AccessChange:
    return AccessChange(
        kind=_KINDS.get(found.kind, "undecided"),
        subject_type=found.subject_type,
        everyone=found.everyone,
        subjects=found.subjects,
        entities=found.entities,
        unstored_entities=found.unstored_entities,
        examples=tuple(ChangedCheck(each.entity_id, each.subject_id) for each in found.examples),
        as_of=datetime.fromtimestamp(found.as_of.seconds, UTC) if found.HasField("as_of") else None,
    )
