"""Plans and applies the removal of entities with all that belongs to them, as generators of steps."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from . import encoding
from .encoding import Fields
from .errors import InvalidReference
from .operations import Scope, ensure_complete, new_call, read_policy, write_policy
from .steps import Call, Steps, retried
from .values import CascadeCount, CascadePlan, CascadeResult, LostRestriction, SharedEntity, SnapToken

_MIN_TIMEOUT_S = 300.0  # a client's timeout is meant for checks, and the largest cascade can take a minute
_relation = re.compile(r"([A-Za-z_]\w*)#([A-Za-z_]\w*)", re.ASCII).fullmatch


def plan_cascade(
    scope: Scope, entities: str | Iterable[str], *, belongs_to: str | Iterable[str], timeout: float | None = None
) -> Steps[CascadePlan]:
    """Return what removing the entities with all that belongs to them would do, and change nothing.

    The API key needs the roles ``read`` and ``write-data``.

    Args:
        belongs_to: The relations that mean "belongs to", such as ``project#organization``. No other is followed.
        timeout: In seconds. The default is five minutes, or the client's timeout if that is longer.

    Raises:
        TooLarge: The cascade would delete more than 250 000 rows.
    """
    entities = tuple(encoding.listed(entities))
    belongs_to = tuple(encoding.listed(belongs_to))
    call = _new_call(scope, "Plan", entities=entities, belongs_to=belongs_to, timeout=timeout)
    response = yield from retried(call, read_policy, scope.read_budget)
    plan_id = response.summary.plan_id
    ensure_complete(scope, bool(plan_id), "a plan id")
    return CascadePlan(id=plan_id, tenant=scope.tenant, entities=entities, belongs_to=belongs_to, **_effects(response))


def apply_cascade(
    scope: Scope, plan: CascadePlan, *, lift_restrictions: bool = False, reason: str = "", timeout: float | None = None
) -> Steps[CascadeResult]:
    """Remove the entities of a plan in one transaction, including parts that were added since.

    Args:
        lift_restrictions: Accept that remaining entities lose the plan's ``restrictions``.
        timeout: As in ``plan_cascade``.

    Raises:
        PreconditionFailed: The plan is outdated, or has restrictions that you have not accepted.
        Unavailable: The cascade may have been applied. Plan again to find out.
        ValueError: The plan was made for another tenant.
    """
    if plan.tenant != scope.tenant:
        raise ValueError(f"the plan is for the tenant {plan.tenant!r}, but the client is for {scope.tenant!r}")
    call = _new_call(scope, "Apply", entities=plan.entities, belongs_to=plan.belongs_to, timeout=timeout)
    call.request.plan_id = plan.id
    call.request.lift_restrictions = lift_restrictions
    response = yield from retried(call._replace(reason=reason), write_policy, scope.write_budget)
    token = SnapToken(response.summary.snap_token)
    ensure_complete(scope, bool(token), "a snap token")
    token.deleted = response.summary.deleted
    return CascadeResult(snap_token=token, request_id=response.summary.request_id, **_effects(response))


def _new_call(
    scope: Scope, method: str, *, entities: Iterable[str], belongs_to: Iterable[str], timeout: float | None
) -> Call:
    call = new_call(
        scope,
        f"/ringward.v1.Cascade/{method}",
        "ringward.v1.Cascade",
        tenant_id=scope.tenant,
        entities=[encoding.entity_fields(each) for each in entities],
        belongs_to=[_relation_fields(each) for each in belongs_to],
    )
    return call._replace(is_joined=True, timeout_s=max(scope.timeout_s, _MIN_TIMEOUT_S) if timeout is None else timeout)


def _relation_fields(text: str) -> Fields:
    if found := _relation(text):
        return {"type": found[1], "relation": found[2]}
    raise InvalidReference(f"expected type#relation, such as project#organization, got {text!r}")


def _effects(response: Any) -> Fields:
    """Return the fields that a plan and a result share."""
    return {
        "deleted": response.summary.deleted,
        "types": tuple(
            CascadeCount(each.entity_type, each.entities, each.relationships, each.attributes, each.references)
            for each in response.summary.types
        ),
        "shared": tuple(SharedEntity(each.entity, each.belongs_to) for each in response.shared),
        "restrictions": tuple(
            LostRestriction(each.row, each.permission, each.operand) for each in response.restrictions
        ),
        "warnings": tuple(response.summary.warnings),
    }
