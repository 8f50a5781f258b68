"""Erases a subject from the files of the decision log.

Lines are overwritten in place and padded with blanks. So a file keeps its inode and its offsets, the log can be written
and followed meanwhile, and log shippers don't send it again.
"""

from __future__ import annotations

import glob
import os
import stat
import time
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from ringward.decision_log.search import LineFilter
from ringward.model.decision_log import DecisionQuery
from ringward.model.erasure import ERASED_RECORD, Erasure

_BLOCK_BYTES = 64 * 1024
_PAUSE_S = 0.0001  # between blocks, so that the event loop gets the GIL
_COMPRESSED = (".gz", ".bz2", ".xz", ".zst", ".zip", ".lz4", ".Z")


def erase_from_files(path: Path, erasure: Erasure, *, place: str) -> None:
    """Erase a subject from the log and from its rotated files, including those that another program rotated.

    This blocks, so call it on a thread.

    Args:
        place: The label under which the report counts records that only resemble the subject.
    """
    report = erasure.report
    done: set[int] = set()
    # List the files until no new inode appears: a rotation may rename them while this runs.
    while files := _files_of(path, done):
        for inode, each in files.items():
            if each.suffix in _COMPRESSED:
                report.remaining.append(f"{each} is compressed; unpack it and erase again, or delete it")
                done.add(inode)
                continue
            try:
                with suppress(FileNotFoundError), each.open("rb+") as file:
                    # Note the inode that was opened: since the listing, the name may have passed to another file.
                    done.add(os.fstat(file.fileno()).st_ino)
                    _erase_from(file, erasure, place)
            except OSError as error:
                report.remaining.append(f"{each} cannot be changed: {(error.strerror or '').lower()}")
                done.add(inode)


def _files_of(path: Path, done: set[int]) -> dict[int, Path]:
    """Return the log's regular files whose inodes are not in ``done``, by inode.

    Their names are such as ``NAME``, ``NAME.1`` and ``NAME-20261226``.
    """
    files = {}
    for each in (path, *path.parent.glob(f"{glob.escape(path.name)}[.-][0-9]*")):
        with suppress(FileNotFoundError):
            status = each.stat()  # is_file() hides all errors
            if stat.S_ISREG(status.st_mode) and status.st_ino not in done:
                files[status.st_ino] = each
    return files


def _erase_from(file: BinaryIO, erasure: Erasure, place: str) -> None:
    mentions = erasure.mentions
    report = erasure.report
    is_of_tenant = LineFilter(DecisionQuery(erasure.tenant))
    needle = mentions.needle.encode()
    offset = 0
    # Stop at the present size: the node may be appending to this file all the time.
    size = os.fstat(file.fileno()).st_size
    while offset < size:
        lines = file.readlines(_BLOCK_BYTES)
        if not lines:
            break
        for line in lines:
            # The substring test spares most lines the parsing. A line without a line feed may still be being written.
            if needle in line.lower() and line.endswith(b"\n") and is_of_tenant(line):
                record = line.rstrip().decode(errors="replace")
                if (redacted := mentions.redact_record(record)) != record:
                    # The redacted record must fit into the line that it overwrites. Otherwise the whole record is
                    # erased.
                    is_kept = redacted is not None and len(redacted) < len(line)
                    text = redacted if redacted and is_kept else ERASED_RECORD
                    if not erasure.is_dry_run:
                        os.pwrite(file.fileno(), text.encode().ljust(len(line) - 1), offset)
                    report.redacted += is_kept
                    report.decisions += not is_kept
                report.similar[place] += redacted is not None and mentions.resembles_record(redacted)
            offset += len(line)
        time.sleep(_PAUSE_S)
    os.fsync(file.fileno())
