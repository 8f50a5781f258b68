"""Which file in ``config/`` is read if none is named, and which stop the start."""

from __future__ import annotations

from pathlib import Path

import pytest

from ringward.config.loading import Configuration, load_configuration
from tests.support.patience import PATIENCE_S
from tests.support.programs import node, started

AUTHN = "authn:\n  enabled: true\n  method: preshared\n  preshared:\n    keys: [a-long-and-secret-key]\n"


def save(folder: Path, files: dict[str, str]) -> None:
    (folder / "config").mkdir(exist_ok=True)
    for name, text in files.items():
        (folder / "config" / name).write_text(text, encoding="utf-8")


def load(folder: Path, files: dict[str, str], named: Path | None = None) -> Configuration:
    save(folder, files)
    return load_configuration(flags={}, file=named, environment={"HOME": "/home/me"}, folder=folder)


@pytest.mark.parametrize("text", [AUTHN, AUTHN.replace("authn", "Authn"), "authn.enabled: true"])
def test_config_yml_is_read_where_there_is_no_config_yaml(tmp_path: Path, text: str) -> None:
    assert load(tmp_path, {"config.yml": text}).is_on("authn.enabled")


def test_config_yml_beside_config_yaml_is_a_problem(tmp_path: Path) -> None:
    (problem,) = load(tmp_path, {"config.yml": AUTHN, "config.yaml": "server: {host: 10.1.1.1}"}).problems
    assert problem.startswith(f"{tmp_path}/config/config.yml: would be ignored, since {tmp_path}/config/config.yaml is")


@pytest.mark.parametrize("name", ["config.yml", "config.json"])
@pytest.mark.parametrize("text", ["", "- a", "dev-server:\n  database: shop", "locale: %locale%", "key: !ENV KEY"])
def test_another_programs_file_only_causes_a_warning(tmp_path: Path, name: str, text: str) -> None:
    configuration = load(tmp_path, {name: text})
    (warning,) = configuration.warnings
    assert f"{name}: ignored, since it has none of Ringward's sections" in warning
    assert not configuration.problems


@pytest.mark.parametrize("text", [AUTHN + "colour: red", AUTHN.replace("  ", "\t"), AUTHN.replace("authn:", "authn")])
def test_a_mistake_in_config_yml_is_a_problem(tmp_path: Path, text: str) -> None:
    (problem,) = load(tmp_path, {"config.yml": text}).problems
    assert "config.yml:" in problem


def test_an_unreadable_config_yml_is_a_problem(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise PermissionError(13, "Permission denied")

    save(tmp_path, {"config.yml": AUTHN})
    monkeypatch.setattr(Path, "open", refuse)
    (problem,) = load(tmp_path, {}).problems
    assert problem.endswith("config.yml: cannot read the configuration file: Permission denied")


def test_config_yaml_without_a_known_section_is_a_problem(tmp_path: Path) -> None:
    assert load(tmp_path, {"config.yaml": "auth: {enabled: true}"}).problems


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("config.json", '{"authn": {"enabled": true}}'),
        ("config.toml", "[authn]\nenabled = true"),
        ("config.properties", "authn.enabled=a: b"),
        ("config.env", "PERMIFY_AUTHN_ENABLED=true"),
        ("config", AUTHN),
    ],
)
def test_other_files_that_permify_finds_are_a_problem(tmp_path: Path, name: str, text: str) -> None:
    (problem,) = load(tmp_path, {name: text, "config.go": "", "config.yaml.example": AUTHN}).problems
    assert problem.startswith(f"{tmp_path}/config/{name}: would be ignored")
    assert "--config" in problem


def test_a_folder_in_place_of_the_file_is_a_problem(tmp_path: Path) -> None:
    (tmp_path / "config" / "config.yaml").mkdir(parents=True)
    (problem,) = load(tmp_path, {}).problems
    assert problem.startswith(f"{tmp_path}/config/config.yaml: would be ignored, since it is not a regular file")


def test_a_named_file_hides_the_folder(tmp_path: Path) -> None:
    files = {"config.yml": AUTHN, "config.json": '{"server": {"host": "10.1.1.1"}}'}
    configuration = load(tmp_path, files, tmp_path / "config" / "config.json")
    assert not configuration.is_on("authn.enabled")
    assert (configuration.problems, configuration.warnings) == ((), ())


@pytest.mark.slow
def test_a_node_logs_the_file_that_it_found(tmp_path: Path) -> None:
    save(tmp_path, {"config.yml": AUTHN})
    with node(tmp_path, "--log-level=info") as (process, _):
        process.terminate()
        assert "config/config.yml" in process.communicate(timeout=PATIENCE_S)[1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "key"),
    [
        ("config", "server.grpc.port"),
        ("health", "server.grpc.port"),
        ("migrate status", "database.connect_timeout"),
    ],
)
def test_commands_read_config_yml_and_warn_of_other_files(tmp_path: Path, command: str, key: str) -> None:
    save(tmp_path, {"config.yml": f"{key}: high", "config.toml": ""})
    with started(*command.split(), home=tmp_path) as process:
        output = "".join(process.communicate(timeout=PATIENCE_S))
    assert f"config/config.yml:1: {key}" in output
    assert "config/config.toml: ignored" in output
