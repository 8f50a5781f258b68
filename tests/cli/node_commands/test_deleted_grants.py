"""Deleting a relationship that is stored as a conditional grant revokes it."""

import pytest

KIM = "account:ops#payer@user:kim"
MODEL = f"""
schema: |
  definition user {{}}
  definition account {{
    relation payer: user | user with within
  }}
  caveat within(amount int) {{ amount <= 500 }}
relationships: |
  {KIM}[within]
"""


@pytest.mark.parametrize("delete", [("data", "delete"), ("data", "apply", "--delete")])
def test_deleting_an_imported_relationship_leaves_no_row_of_its_grant(ringward, tmp_path, delete):
    (tmp_path / "bank.yaml").write_text(MODEL)
    ringward("import", str(tmp_path / "bank.yaml"), "--schema", "write")
    ringward("check", KIM, "--data", '{"amount": 1}')
    assert "deleted: 3" in ringward(*delete, KIM).stdout
    ringward("check", KIM, "--data", '{"amount": 1}', code=1)
    assert not ringward("data", "read").stdout
