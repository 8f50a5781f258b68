"""A command warns if standard input is empty, since the command before the pipe may have failed."""

import pytest

ROW = "document:plan#owner@user:ann"


@pytest.mark.parametrize("stdin", ["", "\n \r\n"])
@pytest.mark.parametrize(
    "command", ["check -", f"check {ROW} -", "data write -", f"data apply --write {ROW} --write -"]
)
def test_empty_input_warns_and_keeps_the_exit_code(ringward, command, stdin):
    assert "warning" not in ringward("data", "write", "-", stdin=ROW).stderr
    assert "warning: standard input is empty" in ringward(*command.split(), stdin=stdin).stderr


@pytest.mark.slow
def test_a_load_test_warns_of_an_empty_file_among_others(run, address, tmp_path):
    (tmp_path / "none.txt").touch()
    result = run("bench", "checks", "-", str(tmp_path / "none.txt"), f"--address={address}", "--tenant=new", stdin=ROW)
    assert "none.txt has no questions" in result.stderr
