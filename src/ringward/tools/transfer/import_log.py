"""Saves the position of an import and its rejected rows, so that it can be resumed."""

from __future__ import annotations

import csv
import json
import os
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TextIO

from ringward.text.escapes import as_text_cell
from ringward.text.limits import parse_json
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.text_file import is_stream
from ringward.tools.transfer.source import Row
from ringward.tools.transfer.state_files import save_state, state_file

_SAVE_EVERY_S = 1.0


@dataclass(slots=True)
class ImportProgress:
    """How far an import has come.

    Attributes:
        position: All rows up to this position are done.
        written: The number of relationships and attributes written.
        rejected: The number of rows rejected.
        rejected_bytes: The size of the file of rejected rows.
        read: The number of rows read.
        skipped: The number of rows skipped.
    """

    position: int = 0
    written: int = 0
    rejected: int = 0
    rejected_bytes: int = 0
    read: int = 0
    skipped: int = 0


class ImportLog:
    """Keeps an import's progress in a file below the user's state folder, and its rejected rows in another.

    Args:
        subject: Identifies the import, by its source and target.
        version: The version of the source. Progress that was saved for another version is discarded.
        rejected: The file for rejected rows.
        has_lines: Whether positions are line numbers, which the file of rejected rows then includes.

    Attributes:
        before_save: Called with each position before that is saved.
    """

    def __init__(self, subject: Sequence[object], version: object, rejected: Path, *, has_lines: bool = True) -> None:
        self.rejected_file = rejected
        self.progress = ImportProgress()
        self.before_save: Callable[[int], None] = lambda _position: None
        self._has_lines = has_lines
        self._file = state_file(subject)
        # Normalize it through JSON, so that it compares equal to the saved one.
        self._version = json.loads(json.dumps(version, default=str))
        self._rejected: TextIO | None = None
        self._saved_at_s = 0.0
        self._is_saved = True

    def resume(self) -> bool:
        """Load the progress of an earlier run, and return whether there was one.

        Raises:
            UnusableFile: The file of rejected rows cannot be changed.
        """
        try:
            saved = parse_json(self._file.read_text("utf-8"))
            if saved.pop("version") == self._version:
                self.progress = ImportProgress(**saved)
        except OSError, ValueError, KeyError, TypeError:
            self.progress = ImportProgress()
        self._cut_rejected()
        return self.progress.position > 0

    def begin_anew(self) -> None:
        """Discard the progress and the rejected rows of an earlier run.

        Raises:
            UnusableFile: The file of rejected rows cannot be removed.
        """
        self._file.unlink(missing_ok=True)
        self._close_rejected()
        self.progress = ImportProgress()
        self._cut_rejected()

    def settle(self, position: int, written: int, rejected: Sequence[tuple[Row, str]], columns: Sequence[str]) -> None:
        """Record that all rows up to a position are done.

        Raises:
            UnusableFile: The rejected rows cannot be written.
        """
        if time.monotonic() - self._saved_at_s > _SAVE_EVERY_S:
            # Save before updating: the caller adds to ``read`` and ``skipped`` only after this returns.
            self.save()
        if rejected:
            self._write_rejected(rejected, columns)
        self.progress.position = position
        self.progress.written += written
        self.progress.rejected += len(rejected)

    def save(self) -> None:
        """Save the progress, if possible; otherwise a later run starts from the beginning."""
        self._saved_at_s = time.monotonic()
        self._close_rejected()
        if self._is_saved:
            self.before_save(self.progress.position)
            save_state(self._file, {**asdict(self.progress), "version": self._version})

    def stop_saving(self) -> None:
        """Begin anew, and from now on keep the rejected rows but no position, since nothing more is written."""
        self.begin_anew()
        self._is_saved = False

    def finish(self) -> None:
        """Delete the saved progress of a finished import."""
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
        """Truncate the file of rejected rows, if it still exists, to the size that was saved with the progress."""
        try:
            if is_stream(self.rejected_file):
                return
            if not self.progress.rejected_bytes:
                self.rejected_file.unlink(missing_ok=True)
            elif self.rejected_file.exists() and self.rejected_file.stat().st_size > self.progress.rejected_bytes:
                os.truncate(self.rejected_file, self.progress.rejected_bytes)
        except OSError as error:
            raise UnusableFile(f"{self.rejected_file}: cannot change it: {error.strerror}") from error
