"""Configuration sources record values and origins, report typos and ignore unrelated names."""

from __future__ import annotations

from pathlib import Path

import pytest

from ringward.config.sources import RawSetting, from_environment, from_file, from_flags


def write(folder: Path, text: str) -> Path:
    path = folder / "config.yaml"
    path.write_text(text, encoding="utf-8")
    return path


def test_the_last_of_repeated_flags_counts_but_lists_add_up() -> None:
    given = from_flags({"server.host": ["a", "b"], "authn.preshared.keys": ["k,l", "m"], "account_id": []}).given

    assert given == {
        "server.host": RawSetting("b", "--server-host"),
        "authn.preshared.keys": RawSetting("k,l,m", "--authn-preshared-keys"),
    }


@pytest.mark.parametrize("name", ["RINGWARD_ADDRESS", "RINGWARD_TENANT", "RINGWARD_CONTEXT", "RINGWARD_TOKEN"])
def test_variables_of_the_commands_are_no_settings_and_no_problem(name: str) -> None:
    read = from_environment({name: "staging"})

    assert (read.given, read.problems, read.warnings) == ({}, [], [])


def test_our_prefix_wins_over_the_compatible_one() -> None:
    given = from_environment({"RINGWARD_GRPC_PORT": "1", "PERMIFY_GRPC_PORT": "2", "PERMIFY_RATE_LIMIT": "3"}).given

    assert given["server.grpc.port"] == RawSetting("1", "RINGWARD_GRPC_PORT")
    assert given["server.rate_limit"] == RawSetting("3", "PERMIFY_RATE_LIMIT")


def test_an_empty_variable_counts_as_not_set() -> None:
    assert not from_environment({"RINGWARD_GRPC_PORT": "", "RINGWARD_TYPO": ""}).given


def test_variable_typo_is_a_problem_with_our_prefix_and_a_warning_with_the_compatible_one() -> None:
    readings = from_environment({"RINGWARD_GRPC_PROT": "1", "PERMIFY_GRPC_PROT": "1", "HOME": "/root"})

    assert readings.problems == ["RINGWARD_GRPC_PROT: unknown environment variable; did you mean RINGWARD_GRPC_PORT?"]
    assert readings.warnings == ["PERMIFY_GRPC_PROT: unknown environment variable; did you mean PERMIFY_GRPC_PORT?"]


def service_links(service: str, address: str = "10.0.0.7") -> dict[str, str]:
    """The variables that Kubernetes sets in every container for a Service with the ports grpc and http-api."""
    name = service.upper().replace("-", "_")
    host = f"[{address}]" if ":" in address else address
    links = {
        f"{name}_SERVICE_HOST": address,
        f"{name}_SERVICE_PORT": "3478",
        f"{name}_SERVICE_PORT_GRPC": "3478",
        f"{name}_SERVICE_PORT_HTTP_API": "3476",
        f"{name}_PORT": f"tcp://{host}:3478",
    }
    for port, protocol in ((3478, "tcp"), (3476, "tcp"), (53, "udp"), (9, "sctp")):
        link = f"{name}_PORT_{port}_{protocol.upper()}"
        links[link] = f"{protocol}://{host}:{port}"
        links |= {f"{link}_PROTO": protocol, f"{link}_PORT": str(port), f"{link}_ADDR": address}
    return links


@pytest.mark.parametrize("address", ["10.0.0.7", "fd00::7"])
@pytest.mark.parametrize("prefix", ["ringward", "permify"])
@pytest.mark.parametrize("rest", ["", "-headless", "-grpc", "-http", "-metrics", "-profiler", "-distributed", "-2"])
def test_kubernetes_service_variables_are_ignored(prefix: str, rest: str, address: str) -> None:
    readings = from_environment(service_links(prefix + rest, address))

    assert (readings.given, readings.problems, readings.warnings) == ({}, [], [])


def test_port_variable_applies_beside_service_links() -> None:
    readings = from_environment({**service_links("ringward"), "RINGWARD_HTTP_PORT": "8080", "RINGWARD_HTPP_PORT": "1"})

    assert readings.given == {"server.http.port": RawSetting("8080", "RINGWARD_HTTP_PORT")}
    assert readings.problems == ["RINGWARD_HTPP_PORT: unknown environment variable; did you mean RINGWARD_HTTP_PORT?"]


def test_file_source_records_the_line_of_each_setting(tmp_path: Path) -> None:
    path = write(
        tmp_path, "server:\n  grpc:\n    port: 4000\nauthn:\n  preshared:\n    keys: [a, b]\ndatabase:\n  uri:\n"
    )

    assert from_file(path).given == {
        "server.grpc.port": RawSetting("4000", f"{path}:3"),
        "authn.preshared.keys": RawSetting(("a", "b"), f"{path}:6"),
    }


def test_keys_may_be_written_in_any_case(tmp_path: Path) -> None:
    assert "server.rate_limit" in from_file(write(tmp_path, "Server:\n  Rate_Limit: 5\n")).given


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("server:\n  grpc:\n    prot: 1\n", ":3: server.grpc.prot: unknown key; did you mean server.grpc.port?"),
        ("databse:\n  uri: x\n", ":1: databse: unknown key; did you mean database?"),
        ("grpc_port: 3\n", ":1: grpc_port: unknown key; did you mean server.grpc.port?"),
        ("qqq: 3\n", ":1: qqq: unknown key"),
        ("server: 5\n", ":1: server: expected a section with keys"),
        ("- a\n", ":1: the file: expected a section with keys"),
        ("server:\n  host:\n    x: 1\n", ":2: server.host: expected a value, not a section"),
        ("server:\n  host: [[1]]\n", ":2: server.host: expected a value, not a section"),
    ],
)
def test_a_wrong_key_is_named_with_its_line(tmp_path: Path, text: str, complaint: str) -> None:
    path = write(tmp_path, text)
    assert from_file(path).problems == [f"{path}{complaint}"]


def test_all_invalid_keys_are_reported_together(tmp_path: Path) -> None:
    assert len(from_file(write(tmp_path, "a: 1\nb: 2\nserver:\n  c: 3\n")).problems) == 3


def test_a_key_of_the_sample_file_that_nothing_reads_is_only_a_warning(tmp_path: Path) -> None:
    readings = from_file(write(tmp_path, "logger:\n  file: /var/log/x\n  level: debug\n"))

    assert readings.problems == []
    assert readings.warnings == [f"{tmp_path}/config.yaml:2: logger.file: nothing reads this key"]
    assert "logger.level" in readings.given


def test_an_empty_section_without_settings_is_accepted(tmp_path: Path) -> None:
    readings = from_file(write(tmp_path, "service:\n  data:\n  watch:\n    enabled: true\n"))

    assert (readings.problems, readings.warnings) == ([], [])
    assert list(readings.given) == ["service.watch.enabled"]


def test_a_file_that_cannot_be_read_is_one_problem(tmp_path: Path) -> None:
    (tmp_path / "latin").write_bytes(b"a: \xe4")

    assert "No such file" in from_file(tmp_path / "missing.yaml").problems[0]
    assert "not UTF-8 text: see line 1" in from_file(tmp_path / "latin").problems[0]
    assert "not valid YAML" in from_file(write(tmp_path, "a: [")).problems[0]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_file_encoding_is_detected_by_byte_order_mark(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "config.yaml"
    path.write_bytes("distributed:\r\n  zone: Köln\r\n".encode(encoding))

    assert from_file(path).given == {"distributed.zone": RawSetting("Köln", f"{path}:2")}


def test_an_empty_file_warns(tmp_path: Path) -> None:
    path = write(tmp_path, "# nothing yet\n")
    assert from_file(path).warnings == [f"{path}: has no settings"]
