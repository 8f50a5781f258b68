"""Saves the position of an import and its rejected rows, so that it can be resumed."""

from __future__ import annotations

import csv
import json
import os
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from hashlib import sha256
from pathlib import Path
from typing import TextIO

from ringward.text.documents import UnusableFile
from ringward.text.escapes import as_text_cell
from ringward.text.limits import parse_json
from ringward.text.text_file import is_stream
from ringward.transfer.source import Row

_SAVE_EVERY_S = 1.0


@dataclass(slots=True)
class ImportProgress:
    """Where an import is. position: all rows up to it are dealt with. rejected_bytes: of the file of rejected rows.

    written counts relationships and attributes; read, rejected and skipped count rows.
    """

    position: int = 0
    written: int = 0
    rejected: int = 0
    rejected_bytes: int = 0
    read: int = 0
    skipped: int = 0


class ImportLog:
    """The progress of one import, in a file below the user's state folder, and its rejected rows, in another.

    subject: what the import is, source and target. version: of the source; with another one it begins anew. has_lines:
    whether positions are numbers of lines, for the file of rejected rows to name.
    """

    def __init__(self, subject: Sequence[object], version: object, rejected: Path, *, has_lines: bool = True) -> None:
        self.rejected_file = rejected
        self.progress = ImportProgress()
        self._has_lines = has_lines
        self._file = state_file(subject)
        self._version = json.loads(json.dumps(version, default=str))
        self._rejected: TextIO | None = None
        self._saved_at_s = 0.0

    def resume(self) -> bool:
        """Take up the progress of an earlier run; return whether there was one. Raises UnusableFile as ``settle``."""
        try:
            saved = parse_json(self._file.read_text("utf-8"))
            if saved.pop("version") == self._version:
                self.progress = ImportProgress(**saved)
        except (OSError, ValueError, KeyError, TypeError):
            self.progress = ImportProgress()
        self._cut_rejected()
        return self.progress.position > 0

    def begin_anew(self) -> None:
        """Forget an earlier run. Raises UnusableFile as ``settle``."""
        self._file.unlink(missing_ok=True)
        self._close_rejected()
        self.progress = ImportProgress()
        self._cut_rejected()

    def settle(self, position: int, written: int, rejected: Sequence[tuple[Row, str]], columns: Sequence[str]) -> None:
        """Note that all rows up to a position are done. Raises UnusableFile if rejected rows cannot be written."""
        if time.monotonic() - self._saved_at_s > _SAVE_EVERY_S:
            self.save()  # first, while the position and the caller's row counts agree
        if rejected:
            self._write_rejected(rejected, columns)
        self.progress.position = position
        self.progress.written += written
        self.progress.rejected += len(rejected)

    def save(self) -> None:
        """Write the progress down; without a place for it, the import can only begin anew."""
        self._saved_at_s = time.monotonic()
        self._close_rejected()
        save_state(self._file, {**asdict(self.progress), "version": self._version})

    def finish(self) -> None:
        """Forget the progress: the import is done."""
        self._file.unlink(missing_ok=True)

    def _write_rejected(self, rejected: Sequence[tuple[Row, str]], columns: Sequence[str]) -> None:
        try:
            if self._rejected is None:
                self._rejected = self.rejected_file.open("a", encoding="utf-8", errors="backslashreplace", newline="")
                # A pipe has no position, so there the count shows whether the header has been written.
                has_heading = self._rejected.tell() if self._rejected.seekable() else self.progress.rejected
                if not has_heading:
                    heading = ["line", "reason"] if self._has_lines else ["reason"]
                    csv.writer(self._rejected).writerow([*heading, *map(as_text_cell, columns)])
            csv.writer(self._rejected).writerows(
                [
                    *([row.line or row.position] if self._has_lines else []),
                    as_text_cell(reason),
                    *map(as_text_cell, row.cells),
                ]
                for row, reason in rejected
            )
        except OSError as error:
            raise UnusableFile(f"{self.rejected_file}: cannot write rejected rows: {error.strerror}") from error

    def _close_rejected(self) -> None:
        if self._rejected:
            self.progress.rejected_bytes = self._rejected.tell() if self._rejected.seekable() else 0
            self._rejected.close()
            self._rejected = None

    def _cut_rejected(self) -> None:
        """Have the file of rejected rows end where the saved progress does; somebody may have removed it."""
        try:
            if is_stream(self.rejected_file):
                return
            if not self.progress.rejected_bytes:
                self.rejected_file.unlink(missing_ok=True)
            elif self.rejected_file.exists() and self.rejected_file.stat().st_size > self.progress.rejected_bytes:
                os.truncate(self.rejected_file, self.progress.rejected_bytes)
        except OSError as error:
            raise UnusableFile(f"{self.rejected_file}: cannot change it: {error.strerror}") from error


def state_file(subject: Sequence[object]) -> Path:
    """Where the state of an import is kept. Source: XDG Base Directory Specification."""
    digest = sha256(json.dumps(subject, default=str).encode()).hexdigest()[:20]
    home = os.environ.get("XDG_STATE_HOME", "")
    folder = Path(home) if home.startswith("/") else Path(os.environ.get("HOME") or Path.home()) / ".local" / "state"
    return folder / "ringward" / "imports" / f"{digest}.json"


def save_state(file: Path, state: Mapping[str, object]) -> None:
    """Replace the file in one step. Where that cannot be done, a later run begins anew."""
    with suppress(OSError):
        file.parent.mkdir(parents=True, exist_ok=True)
        written = file.with_suffix(".new")
        written.write_text(json.dumps(state), "utf-8")
        written.replace(file)
