"""Reads the folder that ``export --all-tenants`` wrote.

Each file names its run and the number of files in that run. This reveals a missing file, an interrupted export, and the
file of a deleted tenant that an earlier export left behind.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer.backup.export_file import ExportFile, ExportRun
from ringward.tools.validation.schema_files import refuse_special_file

_log = logging.getLogger(__name__)

_DATA_FILE = re.compile(r"\.(json|ndjson|csv|tsv|ya?ml|perm|fga|zed)(\.gz)?$", re.IGNORECASE)


class ExportFolder(NamedTuple):
    """The files of one export in a folder.

    Attributes:
        files: The path of each tenant's file, by tenant id.
        is_complete: Whether the files are known to cover every tenant of the exported database.
    """

    files: Mapping[str, str]
    is_complete: bool


def read_folder(folder: str, *, only: str | None = None) -> ExportFolder:
    """Verify the files of a folder, and return those of its newest run.

    Args:
        only: Return only this tenant's file; the run then need not be complete.

    Raises:
        UnusableFile: A file is missing or damaged, or two files hold the same tenant.
    """
    found: list[tuple[str, str, ExportRun | None]] = []
    for path in sorted([*Path(folder).glob("*.jsonl"), *Path(folder).glob("*.jsonl.gz")]):
        refuse_special_file(str(path))
        export = ExportFile(TextFile(str(path)))
        found.append((str(path), export.state.id, export.run))
    if not found:
        has_schema = any(Path(folder).glob("*.perm"))
        advice = "for its .perm files, use `ringward schema write`" if has_schema else "name other files one at a time"
        raise UnusableFile(f"{folder}: the folder has no export files; {advice}")
    _warn_of_other_files(folder)
    # Runs sort by their start. Exports of a single tenant have no run, and count only if no file has one.
    newest = max((run for _, _, run in found if run), default=None)
    files: dict[str, str] = {}
    for file, tenant, run in found:
        if run != newest:
            _log.warning(f"{file} is skipped: it is not part of the newest export in the folder")
        elif files.setdefault(tenant, file) != file:
            raise UnusableFile(f"{files[tenant]} and {file} both hold tenant {tenant!r}; remove one")
    if only is not None:
        if only not in files:
            raise UnusableFile(f"{folder}: its newest export has no tenant {only!r}")
        return ExportFolder({only: files[only]}, is_complete=False)
    if newest and len(files) != newest.tenants:
        raise UnusableFile(
            f"{folder}: has {len(files)} of the {newest.tenants} files of the export of {newest.started_at}: "
            "it is not whole; each file can still be used by itself"
        )
    return ExportFolder(files, is_complete=bool(newest and newest.has_unregistered))


def _warn_of_other_files(folder: str) -> None:
    """Warn of skipped files that may hold data, such as a seed file beside the exports."""
    names = sorted(path.name for path in Path(folder).glob("[!.]*"))
    others = [name for name in names if _DATA_FILE.search(name) and not name.endswith(".rejected.csv")]
    if others:
        _log.warning(f"{folder}: skipped, since only exports are read from a folder: {', '.join(others[:10])}")
