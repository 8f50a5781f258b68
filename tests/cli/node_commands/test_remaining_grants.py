"""Deleting a relationship that is stored as a conditional grant says how to revoke it."""

import shlex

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
def test_the_warning_has_the_command_that_revokes(ringward, tmp_path, delete):
    (tmp_path / "bank.yaml").write_text(MODEL)
    ringward("import", str(tmp_path / "bank.yaml"), "--schema", "write")
    warning = ringward(*delete, KIM).stderr
    assert f"{KIM} still holds under a condition" in warning
    ringward("check", KIM, "--data", '{"amount": 1}')
    ringward(*shlex.split(warning.split("`")[1])[1:])
    ringward("check", KIM, "--data", '{"amount": 1}', code=1)
    assert not ringward(*delete, KIM).stderr
