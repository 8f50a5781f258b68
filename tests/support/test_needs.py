"""The plugin that skips tests whose programs are missing, in a pytest process of its own."""

import os

import pytest

from tests.support.forking import run_python

pytestmark = pytest.mark.slow

TESTS = """
import pytest
from tests.support.needs import require_program

@pytest.fixture
def server(): require_program("absent", package="its-package")

def test_by_a_fixture(server): pass
def test_by_itself(): require_program("absent", package="its-package")
def test_with_an_installed_program(): require_program("sh")
"""


def last_lines(folder, **variables):
    (folder / "test_it.py").write_text(TESTS)
    (folder / "pytest.ini").write_text("[pytest]\n")
    command = ("-m", "pytest", "--disable-plugin-autoload", "-p", "tests.support.needs", "-W", "ignore")
    return run_python(*command, cwd=folder, env=os.environ | variables).stdout.splitlines()[-2:]


def test_the_last_lines_say_how_many_tests_were_skipped_and_why(tmp_path):
    note, last = last_lines(tmp_path, CI="")
    assert note == "Tests skipped: 2. Reason: absent is not installed (apt-get install its-package)"
    assert "1 passed, 2 skipped" in last


def test_in_ci_a_missing_program_is_a_failure(tmp_path):
    _, last = last_lines(tmp_path, CI="true")
    assert "1 failed, 1 passed, 1 error" in last
