"""Scenarios that set the time."""

import pytest

from tests.support.validation_files import run, write

FILE = """
schema: "entity user {} entity doc { relation viewer @user }"
relationships:
  - doc:1#viewer@user:ann from 2001-01-01T09:00Z until 2001-01-01T17:00Z
scenarios:
""" + "".join(
    f"  - {{{at}checks: [{{entity: 'doc:1', subject: 'user:ann', assertions: {{viewer: {expected}}}}}]}}\n"
    for at, expected in (
        ("at: 2001-01-01T08:59:59Z, ", "false"),
        ("at: 2001-01-01T10:00:00+01:00, ", "true"),
        ("at: 2001-01-01T17:00:00Z, ", "false"),
        ("", "false"),
    )
)


def test_each_scenario_sees_the_data_valid_at_its_time(tmp_path):
    result = run(write(tmp_path, FILE))
    assert "SUCCESS: 4 of 4" in result.stdout, result.output


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("08:59:59Z", "08:59:59", "with its zone"),
        ("scenarios:", "  - doc:1#viewer@user:ann\nscenarios:", "twice, with different times"),
    ],
)
def test_invalid_times_are_reported(tmp_path, old, new, message):
    result = run(write(tmp_path, FILE.replace(old, new)))
    assert result.exit_code == 2
    assert message in " ".join(result.output.split())
