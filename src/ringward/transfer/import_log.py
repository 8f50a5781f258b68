"""Saves the position of an import, its rejected rows and its request id, so that it can be resumed."""

from __future__ import annotations

import csv
import json
import os
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from datetime import datetime
from hashlib import sha256
from pathlib import Path
from typing import TextIO

from ringward.model.current_call import usable_id
from ringward.text.documents import UnusableFile
from ringward.text.escapes import as_text_cell
from ringward.text.limits import parse_json
from ringward.text.text_file import is_stream
from ringward.transfer.source import Row

JOURNAL_SUFFIX = ".batches"
"""Ends the name of the file of ``journal.py``, which is beside that of the progress."""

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
    """

    def __init__(self, subject: Sequence[object], version: object, rejected: Path, *, has_lines: bool = True) -> None:
        self.rejected_file = rejected
        self.progress = ImportProgress()
        self._has_lines = has_lines
        self._file = state_file(subject)
        # Normalize it through JSON, so that it compares equal to the saved one.
        self._version = json.loads(json.dumps(version, default=str))
        self._rejected: TextIO | None = None
        self._saved_at_s = 0.0

    def resume(self) -> bool:
        """Load the progress of an earlier run, and return whether there was one.

        Raises:
            UnusableFile: The file of rejected rows cannot be changed.
        """
        try:
            saved = parse_json(self._file.read_text("utf-8"))
            if saved.pop("version") == self._version:
                self.progress = ImportProgress(**saved)
        except (OSError, ValueError, KeyError, TypeError):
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
        save_state(self._file, {**asdict(self.progress), "version": self._version})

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


class SavedRequestId:
    """Keeps the request id of an unfinished import, so that all its runs have the same one in the history.

    It has a file beside that of the progress, since release 0.5.0 discards progress that has an unknown key.

    Args:
        subject: Identifies the import, as for ``ImportLog``.
        version: The version of the source. An id that was saved for another version is discarded.
        tenant: The tenant that gets the rows; empty if there are several.
        schema_times: That tenant's schema versions and their times, if known. One version is saved with the id.
        route: The absolute path of the file or folder, and the address of the node, for ``unfinished_addresses``.

    Attributes:
        is_kept: Whether ``choose`` has returned the id of an earlier run.
    """

    def __init__(
        self,
        subject: Sequence[object],
        version: object,
        *,
        tenant: str = "",
        schema_times: Mapping[str, datetime] | None = None,
        route: Sequence[object] = (),
    ) -> None:
        self._route = route
        self.is_kept = False
        self._tenant = tenant
        self._schema_times = schema_times or {}
        self._file = state_file(subject).with_suffix(".id")
        self._version = json.dumps(version, default=str)

    def was_tenant_deleted(self) -> bool:
        """Return whether the tenant has lost a schema version that it had in an unfinished earlier run."""
        if earlier := self._load("schema_version"):
            return earlier not in self._schema_times
        # Releases up to 0.5.0 saved no version. But their rows needed a schema, which is older than their progress.
        try:
            saved_s = self._file.with_suffix(".json").stat().st_mtime
        except OSError:
            return False
        return all(written.timestamp() > saved_s for written in self._schema_times.values())

    def choose(self, new_id: str, *, from_start: bool) -> str:
        """Return the id of an unfinished earlier run; without one, or if ``from_start``, save and return the new id."""
        earlier_id = "" if from_start else usable_id(self._load("request_id"))
        self.is_kept = bool(earlier_id)
        if not earlier_id:
            target = {"tenant": self._tenant, "schema_version": max(self._schema_times, default="")}
            save_state(self._file, {"request_id": new_id, **target, "route": self._route, "version": self._version})
        return earlier_id or new_id

    def finish(self) -> None:
        """Delete the id of a finished import, so that another run gets a new one."""
        with suppress(OSError):
            self._file.unlink()

    def _load(self, key: str) -> str:
        with suppress(OSError, ValueError, KeyError, TypeError):
            saved = parse_json(self._file.read_text("utf-8"))
            if saved["version"] == self._version:
                return str(saved[key])
        return ""


def unfinished_addresses(place: str) -> set[str]:
    """Return the addresses through which a file or folder has an unfinished import."""
    addresses = set()
    for file in _state_folder().glob("*.id"):
        with suppress(OSError, ValueError, KeyError, TypeError):
            saved_place, address = parse_json(file.read_text("utf-8"))["route"]
            if saved_place == place:
                addresses.add(str(address))
    return addresses


def forget_import(request_id: str, tenant: str) -> None:
    """Discard the progress and the id of an unfinished import that was undone, so that its next run skips no rows."""
    for file in _state_folder().glob("*.id"):
        with suppress(OSError, ValueError, KeyError, TypeError):
            saved = parse_json(file.read_text("utf-8"))
            if saved["request_id"] == request_id and saved["tenant"] in (tenant, ""):
                _discard(file)


def forget_files(tenants_by_place: Mapping[str, str], address: str) -> None:
    """Discard the unfinished imports of some files, by absolute path, into their tenants at an address."""
    for file in _state_folder().glob("*.id"):
        with suppress(OSError, ValueError, KeyError, TypeError):
            saved = parse_json(file.read_text("utf-8"))
            place, saved_address = saved["route"]
            if tenants_by_place.get(place) == saved["tenant"] and saved_address == address:
                _discard(file)


def state_file(subject: Sequence[object]) -> Path:
    """Return the path of an import's state file."""
    digest = sha256(json.dumps(subject, default=str).encode()).hexdigest()[:20]
    return _state_folder() / f"{digest}.json"


def save_state(file: Path, state: Mapping[str, object]) -> None:
    """Replace a state file atomically, ignoring errors: without the file, a later run starts from the beginning."""
    with suppress(OSError):
        file.parent.mkdir(parents=True, exist_ok=True)
        written = file.with_suffix(".new")
        written.write_text(json.dumps(state), "utf-8")
        written.replace(file)


def _discard(id_file: Path) -> None:
    id_file.with_suffix(".json").unlink(missing_ok=True)
    id_file.with_suffix(JOURNAL_SUFFIX).unlink(missing_ok=True)
    id_file.unlink()


def _state_folder() -> Path:
    """Return the folder of the state files, by the XDG Base Directory Specification."""
    home = os.environ.get("XDG_STATE_HOME", "")
    folder = Path(home) if home.startswith("/") else Path(os.environ.get("HOME") or Path.home()) / ".local" / "state"
    return folder / "ringward" / "imports"
