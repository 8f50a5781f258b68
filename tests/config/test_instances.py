"""Several nodes on one machine take their ports and shares from one configuration; secrets can come from files."""

import codecs

import pytest

from ringward.cluster.membership.serf import serf_settings
from ringward.cluster.service_url import ServiceUrl
from ringward.config import loading
from ringward.config.memory_budget import describe_memory
from ringward.config.scopes import DATABASE_CONNECTIONS, NODE
from ringward.model.errors import Misconfigured
from ringward.node.cluster import address_of, zone_of
from ringward.text.memory_limit import MemoryLimit

GIB = 2**30
GOSSIP_KEY = "A" * 43 + "="
MACHINE = {
    "server.host": "10.0.0.1",
    "server.instances": "4",
    "server.grpc.port": "3501",
    "server.http.port": "3601",
    "database.uri": "postgres://db/ringward",
    "distributed.enabled": "true",
    "distributed.cluster_key": "the-key-of-the-nodes",
    "distributed.port": "5001",
    "distributed.address": "serf://127.0.0.1:7301?agent=start&bind=10.0.0.1:7901&join=10.0.0.2:7901",
}


@pytest.fixture(autouse=True)
def _sixteen_gib(monkeypatch):
    monkeypatch.setattr(loading, "detected_memory_limit", lambda **_: MemoryLimit(16 * GIB, "the machine's memory"))


def load(given, scope=NODE):
    flags = {key: [value] for key, value in given.items()}
    return loading.load_configuration(flags=flags, file=None, environment={}, scope=scope)


def instance(number, **more):
    return loading.node_settings(load({**MACHINE, "server.instance": str(number), **more}))


def test_an_instance_has_its_own_ports_and_its_share():
    others = {"metrics.enabled": "true", "profiler.enabled": "true", "database.max_connections": "26"}
    settings = instance(3, **others)
    ports = (settings.grpc_port, settings.http.port, settings.operations.port, settings.profiler.port)
    assert (ports, address_of(settings)) == ((3503, 3603, 9466, 6062), "10.0.0.1:5003")
    assert (settings.database.postgres.max_connections, settings.index_bytes) == (6, 2 * GIB)
    serf = serf_settings(ServiceUrl.parse(settings.cluster.engine), settings.cluster.port_offset)
    assert (serf.agent.rpc, serf.port, serf.agent.bind) == ("127.0.0.1:7303", 7303, "10.0.0.1:7903")
    assert serf.join == ("10.0.0.2:7901",)


def test_an_advertised_port_moves_too_but_not_one_that_the_system_picks():
    settings = instance(2, **{"distributed.advertise": "one.example:6000", "server.http.port": "0"})
    assert (address_of(settings), settings.http.port) == ("one.example:6001", 0)


def test_the_machine_is_the_zone_of_an_instance_unless_it_has_one():
    assert zone_of(instance(1)) == zone_of(instance(4)) == "10.0.0.1"
    assert zone_of(instance(1, **{"distributed.zone": "east"})) == "east"
    assert zone_of(loading.node_settings(load(MACHINE))) == ""


def test_commands_that_read_the_file_keep_all_connections():
    given = {**MACHINE, "database.max_connections": "8"}
    assert load(given, DATABASE_CONNECTIONS).values["database.max_connections"] == 8


@pytest.mark.parametrize(
    ("given", "problem"),
    [
        ({"server.instance": "5"}, "expected 1 to server.instances, which is 4, got 5"),
        ({"server.instance": "0"}, "expected at least 1"),
        ({"server.http.port": "3504"}, "server.grpc.port, server.http.port: 4 instances need"),
        ({"server.grpc.port": "65533"}, "from 65533 to 65536"),
        ({"database.max_connections": "3"}, "expected at least 4"),
        ({"distributed.address": "dns:///nodes:5001"}, "cannot list instances"),
        ({"database.uri": "file.db", "distributed.enabled": "false"}, "belongs to one node"),
        ({"server.memory_limit": "lots"}, "server.memory_limit: expected a size"),
        ({"server.memory_limit": "2048"}, "expected at least 96MiB, got 2KiB"),
    ],
)
def test_instances_that_could_not_run_side_by_side_are_refused(given, problem):
    (found,) = load({**MACHINE, **given}).problems
    assert problem in found


@pytest.mark.parametrize(
    ("given", "limit", "source", "index"),
    [
        ({}, "16384MiB", "the machine's memory", "8192MiB"),
        ({"server.memory_limit": "2GiB"}, "2048MiB", "server.memory_limit (--server-memory-limit)", "1024MiB"),
        (
            {**MACHINE, "server.memory_limit": "75%", "service.permission.index.max_size": "25%"},
            "3072MiB",
            "server.memory_limit (--server-memory-limit), 12288MiB, divided by 4 instances",
            "768MiB",
        ),
    ],
)
def test_the_memory_limit_is_described_with_its_source_and_division(given, limit, source, index):
    configuration = load(given)
    described = describe_memory(configuration.values, configuration.memory)
    assert (described["limit"], described["source"], described["index"]) == (limit, source, index)
    assert not [each for each in configuration.warnings if "killed" in each]


def test_a_limit_above_the_detected_one_is_warned_of():
    (warning,) = load({"server.memory_limit": "17GiB"}).warnings
    assert warning.startswith("server.memory_limit: more than the machine's memory, 16384MiB")


@pytest.mark.parametrize(
    "content",
    [GOSSIP_KEY.encode(), codecs.BOM_UTF8 + f" {GOSSIP_KEY}\r\n\r\n".encode(), f"{GOSSIP_KEY}\n".encode("utf-16")],
)
def test_keys_are_read_from_files_as_people_save_them(tmp_path, content):
    (path := tmp_path / "key").write_bytes(content)
    assert load({"distributed.cluster_key_file": str(path)}, NODE).text("distributed.cluster_key") == GOSSIP_KEY
    assert serf_settings(ServiceUrl.parse(f"serf://h?agent=start&key_file={path}")).agent.encrypt == GOSSIP_KEY


@pytest.mark.parametrize(
    ("content", "problem"),
    [(None, "cannot read"), (b"\n", "is empty"), (b"secret\nsecret", "several lines"), (b"secret\xff", "not a short")],
)
def test_a_bad_key_file_is_named_but_not_quoted(tmp_path, content, problem):
    path = tmp_path / "key"
    if content is not None:
        path.write_bytes(content)
    (found,) = load({"distributed.cluster_key_file": str(path)}).problems
    with pytest.raises(Misconfigured) as raised:
        serf_settings(ServiceUrl.parse(f"serf://h?agent=start&key_file={path}"))
    for text in (found, str(raised.value)):
        assert problem in text
        assert "secret" not in text.replace(str(path), "")


def test_a_key_and_its_file_exclude_each_other(tmp_path):
    (path := tmp_path / "key").write_text(GOSSIP_KEY)
    (found,) = load({"distributed.cluster_key_file": str(path), "distributed.cluster_key": "other"}).problems
    assert "remove one" in found
    with pytest.raises(Misconfigured, match="remove one"):
        serf_settings(ServiceUrl.parse(f"serf://h?agent=start&key={GOSSIP_KEY}&key_file={path}"))
