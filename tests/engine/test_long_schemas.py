"""Plans of long schemas grow with their length: permissions that lead to very many others share one list of them."""

from __future__ import annotations

from itertools import pairwise

import pytest

from ringward.engine.plan import Plan
from ringward.engine.rewrites import PermissionPlan
from ringward.schema.compiled import RelationTarget
from ringward.schema.compiler import compile_schema


@pytest.mark.extended
def test_a_long_chain_of_permissions_shares_what_it_needs() -> None:
    names = ["p" + "".join(chr(97 + int(digit)) for digit in str(number)) for number in range(1_000)]
    chain = [f"permission {name} = {before} or owner" for before, name in pairwise(names)]
    first = f"entity user {{}} entity doc {{ relation owner @user permission {names[0]} = owner"
    predicates = Plan(compile_schema("\n".join([first, *chain, "}"]))).predicates_for(RelationTarget("user"))
    plans = [predicates["doc", name] for name in names]
    assert all(isinstance(plan, PermissionPlan) and plan.wanted.memberships == ("owner",) for plan in plans)
    assert plans[0].covers == {names[0], "owner"}
    assert plans[-1].covers == {*names, "owner"}
    assert sum(len(covers) for covers in {id(plan.covers): plan.covers for plan in plans}.values()) < 20 * len(names)
