"""Which rows restrict access, by the schema alone."""

import pytest

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.tuples import RelationTuple
from ringward.schema.compiler import compile_schema
from ringward.schema.restrictions import Restrictions

SCHEMA = """
entity user {}
entity crew { relation member @user  relation guest @user }
entity yard { relation closed_to @user }
entity shed {
  relation yard @yard
  relation opener @user @crew#member @crew#guest
  relation barred @user @crew#member renamed from locked
  relation pardoned @user
  relation painter @user
  attribute sealed boolean
  attribute lit boolean
  attribute risk double
  permission open = (opener or lit) not (barred not pardoned) not yard.closed_to not sealed
  permission paint = painter and calm(risk)
}
rule calm(risk double) { risk < 0.5 }
"""
RESTRICTIONS = Restrictions(compile_schema(SCHEMA))


@pytest.mark.parametrize(
    ("member", "may_deny", "is_only_excluded"),
    [
        ("shed#barred", True, True),
        ("yard#closed_to", True, True),
        ("shed#sealed", True, True),
        ("crew#member", True, False),
        ("shed#yard", True, False),
        ("shed#risk", True, False),
        ("crew#guest", False, False),
        ("shed#opener", False, False),
        ("shed#pardoned", False, False),
        ("shed#painter", False, False),
        ("shed#lit", False, False),
        ("shed#unknown", False, False),
    ],
)
def test_a_member_restricts_if_it_leads_to_an_exclusion_or_a_rule(member, may_deny, is_only_excluded):
    kind = tuple(member.split("#"))
    assert (RESTRICTIONS.may_deny(kind), RESTRICTIONS.is_only_excluded(kind)) == (may_deny, is_only_excluded)


def test_a_row_under_the_old_name_of_a_ban_is_a_ban():
    assert RESTRICTIONS.may_be_ban(RelationTuple("shed", "s1", "locked", "user", "zoe", ""))


@pytest.mark.parametrize("value", [True, False])
def test_an_attribute_with_its_zero_value_is_no_ban(value):
    row = Attribute("shed", "s1", "sealed", AttributeValue(AttributeKind.BOOLEAN, value))
    assert RESTRICTIONS.may_be_ban(row) is value
