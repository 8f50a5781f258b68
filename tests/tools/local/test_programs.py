"""A program that does not come up is reported with its output."""

import signal

import pytest

from ringward.tools.local.ports import free_port
from ringward.tools.local.programs import NotStarted, running
from tests.support.patience import PATIENCE_S


async def test_early_exit_error_includes_the_process_output(tmp_path):
    async with running("noisy", ["/bin/sh", "-c", "echo no room; exit 3"], log=tmp_path / "log") as noisy:
        with pytest.raises(NotStarted, match="noisy does not serve: no room"):
            await noisy.wait_until_listening(free_port(), within_s=PATIENCE_S)
        with pytest.raises(NotStarted, match="noisy failed: no room"):
            await noisy.wait_for_success(within_s=PATIENCE_S)


async def test_process_that_never_listens_times_out(tmp_path):
    async with running("mute", ["sleep", "60"], log=tmp_path / "log") as mute:
        with pytest.raises(NotStarted, match=r"mute does not serve after 0\.1 s: no output"):
            await mute.wait_until_listening(free_port(), within_s=0.1)
    assert mute.process.returncode == -signal.SIGINT
