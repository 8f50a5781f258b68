"""Deleting a relationship that is stored as a conditional grant revokes it."""

import pytest

KIM = "account:ops#payer@user:kim"
MODEL = f"""
schema: |
  definition user {{}}
  definition account {{
    relation payer: user | user with within | user:* with within
  }}
  caveat within(amount int) {{ amount <= 500 }}
relationships: |
  {KIM}[within]
"""


@pytest.fixture
def bank(ringward, tmp_path):
    (tmp_path / "bank.yaml").write_text(MODEL)
    ringward("import", str(tmp_path / "bank.yaml"), "--schema", "write")
    ringward("check", KIM, "--data", '{"amount": 1}')
    return ringward


@pytest.mark.parametrize("delete", [("data", "delete"), ("data", "apply", "--delete")])
def test_deleting_an_imported_relationship_leaves_no_row_of_its_grant(bank, delete):
    deleted = bank(*delete, KIM)
    assert ("deleted: 3" in deleted.stdout, "warning" in deleted.stderr) == (True, False)
    bank("check", KIM, "--data", '{"amount": 1}', code=1)
    assert not bank("data", "read").stdout


@pytest.mark.parametrize(("end", "left"), [("2020-01-01T00:00Z", 0), ("2099-01-01T00:00Z", 1)])
def test_an_end_replaces_the_grant(bank, end, left):
    bank("data", "write", f"{KIM} until {end}")
    assert [line.startswith(KIM) for line in bank("data", "read").stdout.splitlines()] == [True] * left


def test_a_dry_run_says_that_it_lists_no_grants_and_a_wildcard_is_not_called_unmatched(bank):
    everyone = "account:ops#payer@user:*"
    bank("import", "-", stdin=f"{everyone}[within]")
    assert "which are not listed" in bank("data", "delete", everyone, "--dry-run").stderr
    assert "nothing matches" not in bank("data", "delete", everyone).stderr


@pytest.mark.parametrize("delete", [("data", "delete"), ("data", "apply", "--delete")])
def test_a_dry_run_counts_the_loss_of_a_grant(bank, delete):
    report = bank(*delete, KIM, "--dry-run", "--fail-on-loss", code=3).output
    assert "1 user may lose it on 1 account, such as kim on account:ops" in report
    assert "can allow more" not in report
