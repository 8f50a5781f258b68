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

from ringward.insight.decision_log.search import LineFilter
from ringward.model.decision_log import DecisionQuery
from ringward.model.erasure import ERASED_RECORD, Erasure

_BLOCK_BYTES = 64 * 1024
_PAUSE_S = 0.0001  # between blocks, so that the event loop gets the interpreter's lock
_COMPRESSED = (".gz", ".bz2", ".xz", ".zst", ".zip", ".lz4", ".Z")


def erase_from_files(path: Path, erasure: Erasure, *, place: str) -> None:
    """Erase from the log and from the files that were rotated out of it, also by another program. Blocks.

    place: under which the report counts similar records.
    """
    report = erasure.report
    done: set[int] = set()
    while files := _files_of(path, done):  # again, since a rotation may have renamed some meanwhile
        for inode, each in files.items():
            if each.suffix in _COMPRESSED:
                report.remaining.append(f"{each} is compressed; unpack it and erase again, or delete it")
                done.add(inode)
                continue
            try:
                with suppress(FileNotFoundError), each.open("rb+") as file:
                    done.add(os.fstat(file.fileno()).st_ino)
                    _erase_from(file, erasure, place)
            except OSError as error:
                report.remaining.append(f"{each} cannot be changed: {(error.strerror or '').lower()}")
                done.add(inode)


def _files_of(path: Path, done: set[int]) -> dict[int, Path]:
    """Return the files that are not done, by inode: ``NAME``, ``NAME.1``, ``NAME-20261226`` …"""
    files = {}
    for each in (path, *path.parent.glob(f"{glob.escape(path.name)}[.-][0-9]*")):
        with suppress(FileNotFoundError):
            status = each.stat()  # is_file() hides all errors since Python 3.14
            if stat.S_ISREG(status.st_mode) and status.st_ino not in done:
                files[status.st_ino] = each
    return files


def _erase_from(file: BinaryIO, erasure: Erasure, place: str) -> None:
    mentions = erasure.mentions
    report = erasure.report
    is_of_tenant = LineFilter(DecisionQuery(erasure.tenant))
    needle = mentions.needle.encode()
    offset = 0
    size = os.fstat(file.fileno()).st_size
    while offset < size:
        lines = file.readlines(_BLOCK_BYTES)
        if not lines:
            break
        for line in lines:
            if needle in line.lower() and line.endswith(b"\n") and is_of_tenant(line):
                record = line.rstrip().decode(errors="replace")
                if (redacted := mentions.redact_record(record)) != record:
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
