"""Properties of every import: read = written + rejected + skipped on request, also across an interruption."""

from __future__ import annotations

import csv
import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import yaml
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.attributes import AttributeKind
from ringward.tools.client.data_text import Stored
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer import importing
from ringward.tools.transfer.files import json_values
from ringward.tools.transfer.files.reading import FileOptions
from ringward.tools.transfer.import_log import ImportLog
from ringward.tools.transfer.opening import open_source
from ringward.tools.transfer.source import RowRules
from ringward.tools.transfer.writing import BatchOutcome

TEMPLATES = ("doc:{id}#viewer@user:{viewer}", "doc:{id}#banned@user:{banned}")
PERMIFY_WRITES = ("write.json", "writes.jsonl", "seed.json")
PERMIFY_TEMPLATES = ("doc:{entity}#viewer@user:{subject}", "doc:{entity}#banned@user:{relation}")
USERS = st.sampled_from(["ann", "ann", "bob", "", "", "*", "a b", "refused"])
ROWS = st.fixed_dictionaries(
    {"id": st.sampled_from("12"), "viewer": USERS, "banned": USERS, "expires": st.sampled_from(["", "", "2020"])}
)


class FakeWriter:
    """Refuses items that contain ``refused``, and fails once, at the given call."""

    def __init__(self, fails_at: int = 0) -> None:
        self.stored: set[str] = set()
        self._calls_left = fails_at

    def write(self, items: Sequence[Stored]) -> BatchOutcome:
        self._calls_left -= 1
        if self._calls_left == 0:
            raise ConnectionError
        self.stored |= {str(item) for item in items if "refused" not in str(item)}
        return BatchOutcome({item: "no" for item in items if "refused" in str(item)})

    def write_plain(self, _rows: object) -> None:
        return None

    def stop(self) -> None:
        pass


def run_import(file: Path, options: FileOptions, writer: FakeWriter) -> ImportLog:
    source = open_source(str(file), options, lambda *_: AttributeKind.STRING)
    with patch.dict("os.environ", XDG_STATE_HOME=str(file.parent)), patch.object(importing, "BATCH_SIZE", 4):
        log = ImportLog([file], 1, file.with_name("rejected.csv"))
        log.resume()
        importing.import_rows(source, RowRules(None), writer, log, calls=1, on_progress=lambda: None)
    return log


def with_permify_keys(row: dict[str, str]) -> dict[str, str]:
    """The rows of a Permify write may have no other keys, so ``expires`` rejects its row."""
    known = {"entity": row["id"], "subject": row["viewer"], "relation": row["banned"]}
    return {**known, "expires": row["expires"]} if row["expires"] else known


def formats(rows: list[dict[str, str]]) -> dict[str, str]:
    columns = ("id", "viewer", "banned", "expires")
    tuples = list(map(with_permify_keys, rows))
    return {
        "a.csv": "".join(",".join(cells) + "\n" for cells in [columns, *([row[c] for c in columns] for row in rows)]),
        "a.jsonl": "\n".join(map(json.dumps, rows)),
        "one-line.json": json.dumps(rows),
        "indented.json": json.dumps(rows, indent=2),
        "page.json": json.dumps({"tuples": rows}),
        "write.json": json.dumps({"_comment": "seed", "metadata": {}, "tuples": tuples}, indent=2),
        "writes.jsonl": "\n".join(json.dumps({"metadata": {}, "tuples": [{**row, "_note": 1}]}) for row in tuples),
        "seed.json": json.dumps([{"schema": "entity user {}"}, {"tuples": tuples, "attributes": None}]),
        "openfga.json": json.dumps({"_note": "seed", "writes": {"tuple_keys": rows}}),
        "a.yaml": yaml.dump({"tuples": rows}),
        "one-line.yaml": f"tuples: {json.dumps(rows)}",
        "store.yaml": "tuple_file: a.csv",
    }


@given(st.lists(ROWS, max_size=12), st.sampled_from(list(formats([]))), st.booleans(), st.integers(0, 3))
def test_every_row_has_one_outcome(rows: list[dict[str, str]], name: str, skip: bool, fails_at: int) -> None:
    expected: list[str] = []
    rejected = skipped = 0
    is_write = name in PERMIFY_WRITES
    for row in rows:
        users = {relation: row[relation] for relation in ("viewer", "banned") if row[relation]}
        if not users and skip and not (is_write and row["expires"]):
            skipped += 1
        elif not users or row["expires"] or {"*", "a b"} & set(users.values()):
            rejected += 1
        else:
            rejected += "refused" in users.values()
            expected += [f"doc:{row['id']}#{key}@user:{user}" for key, user in users.items() if user != "refused"]
    templates = PERMIFY_TEMPLATES if is_write else TEMPLATES
    writer, options = FakeWriter(fails_at), FileOptions(templates=templates, skip_unmatched=skip)
    with TemporaryDirectory() as folder:
        for each, content in formats(rows).items():
            Path(folder, each).write_text(content)
        with suppress(ConnectionError):
            run_import(Path(folder, name), options, writer)
        log = run_import(Path(folder, name), options, writer)
        listed = log.rejected_file.read_text().splitlines() if log.rejected_file.exists() else []
    assert (log.progress.read, log.progress.rejected, log.progress.skipped) == (len(rows), rejected, skipped)
    assert (log.progress.written, writer.stored) == (len(expected), set(expected))
    assert len(list(csv.DictReader(listed))) == rejected


def test_a_refused_value_does_not_displace_an_earlier_one(tmp_path: Path) -> None:
    file, writer = tmp_path / "values", FakeWriter()
    file.write_text("doc:1$title|string:first\ndoc:1$title|string:refused\n")
    assert run_import(file, FileOptions(), writer).progress.written == 1
    assert writer.stored == {"doc:1$title|string:first"}


SCALARS = st.none() | st.booleans() | st.floats(allow_nan=False) | st.integers() | st.text()


@given(st.lists(SCALARS | st.dictionaries(st.text(), SCALARS)), st.sampled_from([None, 2]), st.integers(1, 40))
def test_json_lists_are_split_at_any_buffer_size(values: list[object], indent: int | None, chunk: int) -> None:
    with TemporaryDirectory() as folder, patch.object(json_values, "_CHUNK", chunk):
        file = Path(folder, "list.json")
        file.write_text(json.dumps(values, indent=indent))
        assert [json.loads(text) for _, text in json_values.json_texts(TextFile(str(file)))] == values
