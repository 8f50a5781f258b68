"""Which permissions can allow anything, given the members that have rows."""

import pytest

from ringward.schema.compiler import compile_schema
from ringward.schema.satisfiable import satisfiable

SCHEMA = compile_schema("""
entity user { attribute staff boolean }
entity shed {
  relation parent @shed
  relation opener @user
  relation barred @user
  attribute risk double
  permission open = (opener or parent.open) not barred
  permission inherited = parent.open
  permission clean = opener and @user.staff
  permission look = safe(risk)
}
rule safe(risk double) { risk < 0.5 }
""")


@pytest.mark.parametrize(
    ("filled", "expected"),
    [
        ("", "look"),
        ("shed.parent shed.barred user.staff", "look"),
        ("shed.opener", "look open"),
        ("shed.opener shed.parent", "look open inherited"),
        ("shed.opener user.staff", "look open clean"),
    ],
)
def test_a_permission_needs_rows_on_a_whole_path(filled, expected):
    members = {tuple(each.split(".")) for each in filled.split()}
    assert satisfiable(SCHEMA, members) - members == {("shed", name) for name in expected.split()}
