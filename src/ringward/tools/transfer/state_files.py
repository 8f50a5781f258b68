"""Names, saves and discards the files of unfinished imports, and keeps their request ids.

An import has up to three files with one name in the user's state folder: ``.json`` has its position and counts
(``import_log.py``), ``.batches`` the acknowledged batches (``journal.py``), and ``.id`` its request id.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from hashlib import sha256
from pathlib import Path

from ringward.model.current_call import usable_id
from ringward.text.limits import parse_json

JOURNAL_SUFFIX = ".batches"


class SavedRequestId:
    """Keeps the request id of an unfinished import, so that all its runs have the same one in the history.

    It has a file of its own, beside that of the progress.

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
        # Progress that releases up to 0.5.0 saved has no version. But its rows needed a schema, which is older than it.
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
