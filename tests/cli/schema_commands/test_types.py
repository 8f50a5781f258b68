"""``ringward schema types``. The generated code is tested with each client."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from ringward.cli.main import main

SCHEMA = "entity user {}\nentity document {\n  relation owner @user\n}\n"


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("schema.perm").write_text(SCHEMA)


def types(options, code=0):
    result = CliRunner().invoke(main, f"schema types schema.perm --language {options}")
    assert result.exit_code == code, result.output
    return result.output


@pytest.mark.parametrize("language", ["typescript", "go", "python"])
def test_check_fails_until_the_file_is_written_again(language):
    file, options = Path("new/types"), f"{language} -o new/types"
    assert "missing" in types(f"{options} --check", 1)
    types(options)
    assert file.read_text() == types(language)
    file.write_text(file.read_text(), "utf-8-sig", newline="\r\n")
    Path("schema.perm").write_text(f"// a comment\n{SCHEMA}", "utf-16")
    types(f"{options} --check")

    Path("schema.perm").write_text(SCHEMA.replace("owner", "keeper"))
    assert "new/types is out of date" in types(f"{options} --check", 1)
    assert "keeper" not in file.read_text()
    types(options)
    types(f"{options} --check")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("go -o schema.perm", "was not written by this command"),
        ("go -o .", "Is a directory"),
        ("go --check", "--check needs --output"),
        ("go --package my-types", "my-types"),
        ("python --package a", "is for --language go"),
    ],
)
def test_a_wrong_option_changes_nothing(options, message):
    assert message in types(options, 2)
    assert [each.read_text() for each in Path().iterdir()] == [SCHEMA]


def test_an_invalid_schema_writes_nothing():
    Path("schema.perm").write_text(SCHEMA.replace("@user", "@usr"))
    assert "did you mean" in types("python -o schema.py", 2)
    assert not Path("schema.py").exists()
