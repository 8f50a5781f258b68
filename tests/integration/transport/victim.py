"""A node process whose memory and open files can be measured."""

from __future__ import annotations

import subprocess
from dataclasses import dataclass
from pathlib import Path

MAX_GROWTH_MB = 100.0


@dataclass(frozen=True, slots=True)
class Victim:
    """The node's process and address."""

    process: subprocess.Popen[str]
    address: str

    @property
    def memory_mb(self) -> float:
        """What it has in memory."""
        lines = Path(f"/proc/{self.process.pid}/status").read_text(encoding="ascii").splitlines()
        (line,) = (line for line in lines if line.startswith("VmRSS:"))
        return int(line.split()[1]) / 1024

    @property
    def open_files(self) -> int:
        """How many it has open."""
        return len(list(Path(f"/proc/{self.process.pid}/fd").iterdir()))
