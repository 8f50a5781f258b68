"""Commands refuse excessive YAML and JSON, in a process with limited memory and CPU time."""

from __future__ import annotations

import gzip
import json
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

import pytest

from tests.support.patience import PATIENCE_S
from tests.support.programs import FORKED, RINGWARD, node, started

pytestmark = pytest.mark.extended

LIMITED = (
    "from resource import *; setrlimit(RLIMIT_AS, (2 << 30,) * 2); setrlimit(RLIMIT_CPU, (20, 20));"
    f"setrlimit(RLIMIT_CORE, (0, 0)); {RINGWARD}"
)
FORKED[LIMITED] = ""
FILE = ".config/ringward/contexts.yaml"  # every command can read this one
DEEP = "[" * 100_000
TOO_DEEP = "nested deeper than 400 levels"
YAML_READERS = [f"validate {FILE}", f"config --config {FILE}", f"key list --file {FILE}", "context list"]


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    home = tmp_path_factory.mktemp("node")
    (home / "s.perm").write_text("entity user { attribute tags string[] }")
    with node(home) as (_, found):
        with started("schema", "write", "s.perm", f"--address={found}", home=home) as process:
            process.communicate(timeout=PATIENCE_S)
        yield found


def refusal(command: str, home: Path) -> str:
    with started(*command.split(), home=home, code=LIMITED, environment={"MALLOC_ARENA_MAX": "2"}) as process:
        output = "".join(process.communicate(timeout=PATIENCE_S))
    assert process.returncode in (1, 2)
    assert "Traceback" not in output
    assert len(output) < 50_000
    return output + "".join(file.read_text()[:1000] for file in home.glob("*.rejected.csv"))


@pytest.mark.parametrize("command", YAML_READERS)
@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        pytest.param("[" * 500 + "]" * 500, TOO_DEEP, id="flow"),
        pytest.param(DEEP, "not valid YAML: exceeded maximum nesting depth", id="flow beyond the limit of libyaml"),
        pytest.param("- " * 100_000, TOO_DEEP, id="block"),
        pytest.param(
            "[&a0 {k: v}" + "".join(f", &a{n + 1} {{<<: [*a{n}, *a{n}]}}" for n in range(50)) + "]",
            "more than 4000000 values",
            id="merges",
        ),
        pytest.param(f"[&a {'x' * 100_000}{', *a' * 100_000}]", "more than 256 MiB", id="repeated text"),
        pytest.param("1" + ":1" * 1_000_000, "a number has more than 1000 characters", id="base 60"),
        pytest.param("1" + ":1" * 1_000_000 + "x", "a number has more than", id="almost base 60"),
    ],
)
def test_excessive_yaml_is_refused(command: str, text: str, complaint: str, tmp_path: Path) -> None:
    (tmp_path / FILE).parent.mkdir(parents=True)
    (tmp_path / FILE).write_text(f"schema:\n  {text}")

    assert f"{FILE}:2: {complaint}" in refusal(command, tmp_path)


@pytest.mark.parametrize("command", [*YAML_READERS, f"bench compare {FILE} {FILE}"])
def test_an_endless_file_is_refused(command: str, tmp_path: Path) -> None:
    (tmp_path / FILE).parent.mkdir(parents=True)
    (tmp_path / FILE).symlink_to("/dev/zero")

    assert "larger than" in refusal(command, tmp_path)


@pytest.mark.parametrize(
    "start", ["schema: ", '{"entity": "', "entity,", '{"format": "ringward-export-1", "tenant": "']
)
def test_a_line_of_gigabytes_is_refused(start: str, address: str, tmp_path: Path) -> None:
    (tmp_path / "f").write_bytes(gzip.compress(start.encode()) + gzip.compress(b"x" * 2**20) * 4096)

    assert "than 256 MiB" in refusal(f"import f --address={address}", tmp_path)


def export_with(row: str) -> str:
    text = f'{{"format": "ringward-export-1", "tenant": "t1", "snap_token": ""}}\n{row}\n'
    return text + json.dumps({"sha256": sha256(text.encode()).hexdigest(), "relationships": 0, "attributes": 0})


@pytest.mark.parametrize(
    ("command", "text"),
    [
        pytest.param("import f", DEEP, id="list"),
        pytest.param("import f", f'{{"a": {DEEP}1\n', id="lines"),
        pytest.param("import f", f'{{"type_definitions": {DEEP}', id="model"),
        pytest.param("import f", f"entity,attribute,value\nuser:1,tags,{DEEP}\n", id="cell"),
        pytest.param("compare f", export_with(DEEP), id="export"),
        pytest.param("replay f", DEEP, id="decisions"),
        pytest.param(f"check user:1#a@user:1 --data {DEEP}", "", id="option"),
    ],
)
def test_deep_json_is_refused(command: str, text: str, address: str, tmp_path: Path) -> None:
    (tmp_path / "f").write_text(text)

    assert TOO_DEEP in refusal(f"{command} --address={address}", tmp_path)


@pytest.mark.parametrize("depth", [34, 390])
def test_context_data_that_fits_no_request_is_refused(depth: int, address: str, tmp_path: Path) -> None:
    data = '{"a":' * depth + "[]" + "}" * depth
    check = f"{{entity: 'user:1', subject: 'user:1', assertions: {{a: false}}, context: {{data: {data}}}}}"
    (tmp_path / "f").write_text(
        f"schema: entity user {{relation a @user}}\nscenarios: [{{name: x, checks: [{check}]}}]"
    )

    assert "about 30 levels" in refusal("validate f", tmp_path)
    assert "about 30 levels" in refusal(f"check user:1#a@user:1 --data {data} --address={address}", tmp_path)


def test_a_value_that_aliases_repeat_is_warned_about_once(tmp_path: Path) -> None:
    check = "{entity: 'user:1', subject: 'user:1', assertions: {a: true}, context: {data: {x: [&a no, *a, *a]}}}"
    (tmp_path / "f").write_text(
        f"schema: entity user {{relation a @user}}\nscenarios: [{{name: x, checks: [{check}]}}]"
    )

    assert refusal("validate f", tmp_path).count("YAML reads no") == 1
