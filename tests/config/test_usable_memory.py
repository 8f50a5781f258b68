"""The memory a process may use is the machine's, or what the tightest cgroup around it allows."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

import pytest

from ringward.config import loading
from ringward.text.memory_limit import detected_memory_limit

GIB = 2**30


def cgroups(folder: Path, limits: dict[str, str], own: str) -> tuple[Path, Path]:
    for name, text in limits.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"{text}\n", encoding="ascii")
    (folder / "own").write_text(f"{own}\n", encoding="ascii")
    return folder, folder / "own"


@pytest.mark.parametrize(
    ("limits", "own", "expected"),
    [
        ({"memory.max": "1073741824"}, "0::/", GIB),
        ({"a/memory.max": "1073741824", "a/b/memory.max": "max"}, "0::/a/b", GIB),
        ({"a/memory.max": "1073741824", "a/b/memory.max": "536870912"}, "0::/a/b", GIB // 2),
        ({"memory.max": "1073741824", "memory.high": "536870912"}, "0::/", GIB // 2),
        ({"memory.max": "536870912", "memory.high": "1073741824"}, "0::/", GIB // 2),
        ({"a/memory.high": "1073741824", "a/b/memory.high": "max", "a/b/memory.max": "max"}, "0::/a/b", GIB),
        ({"memory/docker/1/memory.limit_in_bytes": "1073741824"}, "5:cpu,memory:/docker/1", GIB),
    ],
)
def test_the_tightest_limit_counts(tmp_path: Path, limits: dict[str, str], own: str, expected: int) -> None:
    assert detected_memory_limit(*cgroups(tmp_path, limits, own)).size_bytes == expected


def test_without_a_limit_machine_memory_is_used(tmp_path: Path) -> None:
    unlimited = detected_memory_limit(tmp_path, tmp_path / "nowhere")
    assert (unlimited.size_bytes > GIB // 4, unlimited.source) == (True, "the machine's memory")
    assert detected_memory_limit(*cgroups(tmp_path, {"memory.max": "max"}, "0::/")) == unlimited


def test_the_limit_names_its_file(tmp_path: Path) -> None:
    limit = detected_memory_limit(*cgroups(tmp_path, {"a/memory.high": "1073741824"}, "0::/a/b"))
    assert limit.source.endswith("/a/memory.high")


SLICE = "system.slice/system-ringward.slice"
UNIT = f"{SLICE}/ringward@2.service"
MIB = 2**20


@pytest.mark.parametrize(
    ("limits_mib", "given", "is_main_process", "expected_mib"),
    [
        ({f"{UNIT}/memory.max": 200}, "0", True, 200),
        ({f"{UNIT}/memory.max": 200}, "80%", True, 160),
        ({f"{UNIT}/memory.max": 200}, "600MiB", True, 150),
        ({f"{UNIT}/memory.max": 200, f"{UNIT}/memory.high": 180}, "0", True, 180),
        ({f"memory/{UNIT}/memory.limit_in_bytes": 200}, "0", True, 200),
        ({f"{UNIT}/memory.max": 200, f"{SLICE}/memory.max": 600}, "0", True, 150),
        ({f"{SLICE}/memory.max": 600}, "0", True, 150),
        ({f"{UNIT}/memory.max": 600}, "0", False, 150),  # as under a supervisor, which may run all four in its unit
    ],
)
def test_four_instances_divide_only_the_limits_that_they_share(
    *,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    limits_mib: dict[str, int],
    given: str,
    is_main_process: bool,
    expected_mib: int,
) -> None:
    limits = {name: str(size * MIB) for name, size in limits_mib.items()}
    folders = cgroups(tmp_path, limits, f"4:memory:/{UNIT}\n0::/{UNIT}")
    monkeypatch.setattr(loading, "detected_memory_limit", partial(detected_memory_limit, *folders))
    monkeypatch.setenv("SYSTEMD_EXEC_PID", str(os.getpid() if is_main_process else os.getppid()))
    flags = {"server.instances": ["4"], "server.memory_limit": [given]}
    configuration = loading.load_configuration(flags=flags, file=None, environment={})
    assert configuration.memory.size_bytes == expected_mib * MIB
    assert not [each for each in configuration.warnings if each.startswith("server.memory_limit")]
