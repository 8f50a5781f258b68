"""CPU limits are set below the own cgroup and removed again, in fake trees of both versions and in the real one."""

import shutil
import subprocess
from pathlib import Path

import pytest

from ringward.bench.cpu_limit import CpuLimitUnavailable, _own_group, limited_cpu, try_cpu_limit

PID = 2**22 + 1  # above all real ones


@pytest.fixture
def tree(tmp_path, monkeypatch):
    """Builds /proc and a hierarchy that is mounted from /pod down, and returns the own group."""
    rmdir = Path.rmdir
    monkeypatch.setattr(Path, "rmdir", lambda path: shutil.rmtree(path) if tmp_path in path.parents else rmdir(path))

    def build(version, *, controllers="cpu memory", enabled=""):
        own = tmp_path / "mount/own"
        own.mkdir(parents=True)
        (tmp_path / "self").mkdir()
        (tmp_path / "self/cgroup").write_text("2:cpuset:/\n1:cpu,cpuacct:/pod/own" if version == 1 else "0::/pod/own")
        kind = "cgroup cgroup rw,cpu,cpuacct" if version == 1 else "cgroup2 cgroup2 rw"
        (tmp_path / "self/mountinfo").write_text(
            f"1 0 0:1 / {tmp_path}/other rw - cgroup cgroup rw,cpuset\n2 0 0:2 /pod {own.parent} rw shared:4 - {kind}\n"
        )
        if version == 2:
            (own / "cgroup.controllers").write_text(controllers)
            (own / "cgroup.subtree_control").write_text(enabled)
        return own

    return build


@pytest.mark.parametrize(
    ("version", "settings"),
    [
        (1, {"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": "20000"}),
        (2, {"cgroup.type": "threaded", "cpu.max": "20000 100000"}),
    ],
)
def test_each_process_has_a_group_while_the_context_lasts(tree, tmp_path, version, settings):
    own = tree(version)
    with limited_cpu([PID, PID + 1], 0.2, proc=tmp_path):
        for pid in (PID, PID + 1):
            files = {file.name: file.read_text() for file in (own / f"ringward-bench-{pid}").iterdir()}
            assert files == {**settings, "cgroup.procs": str(pid)}
    assert not list(own.glob("ringward-*"))
    assert (own / "cgroup.procs").read_text() == str(PID)


@pytest.mark.parametrize(("before", "during", "after"), [("", "+cpu", "-cpu"), ("cpu", "cpu", "cpu")])
def test_the_controller_is_left_as_it_was(tree, tmp_path, before, during, after):
    control = tree(2, enabled=before) / "cgroup.subtree_control"
    with limited_cpu([PID], 0.2, proc=tmp_path):
        assert control.read_text() == during
    assert control.read_text() == after


def test_a_missing_controller_is_reported(tree, tmp_path):
    tree(2, controllers="cpuset memory")
    with pytest.raises(CpuLimitUnavailable, match="no cpu controller"), limited_cpu([PID], 0.2, proc=tmp_path):
        pass


def test_a_failed_setup_removes_its_groups_and_stale_ones_but_no_others(tree, tmp_path):
    own = tree(1)
    for folder in (own / "ringward-bench-7", own / "ringward-bench-8", tmp_path / "8", own / "other"):
        folder.mkdir()
    with pytest.raises(CpuLimitUnavailable, match="exists"), limited_cpu([PID, PID], 0.2, proc=tmp_path):
        pass
    assert {each.name for each in own.iterdir() if each.is_dir()} == {"ringward-bench-8", "other"}


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_real_group_is_removed_whether_or_not_its_process_still_runs(is_killed):
    try:
        try_cpu_limit(0.2)
    except CpuLimitUnavailable as error:
        pytest.skip(str(error))
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE) as child:
        group = _own_group(Path("/proc")) / f"ringward-bench-{child.pid}"
        with limited_cpu([child.pid], 0.2):
            assert group.name in Path(f"/proc/{child.pid}/cgroup").read_text()
            if is_killed:
                child.kill()
                child.wait()
        assert not group.exists()
