"""A clock that can be set, for processes started with it; what measures durations runs on undisturbed, as in life."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.needs import NotOnThisMachine

_LIBRARIES = Path("/usr/lib")
# libfaketime 0.9.10 shifts a deadline on the monotonic clock too, so that ``time.sleep`` fails with EINVAL.
_WORKING_SLEEP = "import select, time\ntime.sleep = lambda seconds: select.select((), (), (), seconds)\n"


@contextmanager
def set_clock() -> Iterator[SetClock]:
    """A clock that shows the right time until it is set.

    Its file is in a folder that any user's processes can read, which pytest's own are not: a process that cannot read
    the file shows the right time for ever.
    """
    folder = Path(tempfile.mkdtemp(prefix="ringward-clock-", dir="/tmp"))
    try:
        folder.chmod(0o755)
        (folder / "sitecustomize.py").write_text(_WORKING_SLEEP, encoding="ascii")
        clock = SetClock(folder / "clock")
        clock.set(0)
        yield clock
    finally:
        shutil.rmtree(folder, ignore_errors=True)


@dataclass(frozen=True)
class SetClock:
    """A wall clock. file: says how far it is off, in a folder that all processes can read."""

    file: Path

    @property
    def environment(self) -> Mapping[str, str]:
        """What a process is started with to live by the clock."""
        return {
            "LD_PRELOAD": str(_library()),
            "PYTHONPATH": str(self.file.parent),  # for its sitecustomize.py
            "FAKETIME_TIMESTAMP_FILE": str(self.file),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            # With this workaround of libfaketime, Python threads that share the GIL are over 60 times slower.
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
        }

    def set(self, ahead_s: int) -> None:
        """Let it go so many seconds ahead of the real one, or behind if negative; it jumps there at once."""
        written = self.file.with_suffix(".new")
        written.write_text(f"{ahead_s:+d}", encoding="ascii")
        written.chmod(0o644)
        written.rename(self.file)


def _library() -> Path:
    found = sorted(_LIBRARIES.glob("*/faketime/libfaketimeMT.so.1"))
    if not found:
        raise NotOnThisMachine("libfaketime is not installed (apt-get install faketime)")
    return found[0]
