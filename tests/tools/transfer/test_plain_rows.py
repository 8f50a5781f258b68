"""An import that passes plain rows in blocks has the same result as one that reads every row in the general way."""

from __future__ import annotations

import random
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import Mock, patch

import grpc
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.model.errors import InvalidRequest
from ringward.model.tuples import RelationTuple
from ringward.schema.compiler import compile_schema
from ringward.tools.client.change_request import IMPORT, PatternChange
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import parse_item
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer import importing
from ringward.tools.transfer.backup.export_file import ExportFile, write_export
from ringward.tools.transfer.backup.state import TenantState
from ringward.tools.transfer.bans import bans_first
from ringward.tools.transfer.bans.bans_first import StagedImport
from ringward.tools.transfer.bans.write_order import WriteOrder
from ringward.tools.transfer.files.reading import FileOptions, RowFilter
from ringward.tools.transfer.import_log import ImportLog
from ringward.tools.transfer.journal import BatchJournal
from ringward.tools.transfer.opening import open_source
from ringward.tools.transfer.source import RowRules
from ringward.tools.transfer.writing import BatchOutcome
from tests.tools.transfer.failovers import WRITE
from tests.tools.transfer.input_files import empty, stored
from tests.tools.transfer.paced_calls import answered_calls

__all__ = ("empty",)

SCHEMA = """
entity user {}
entity team { relation member @user @team#member }
entity doc {
  relation viewer @user @user:* @team#member
  relation co_owner @user
  relation banned @user @team#member
  permission view = (viewer or co_owner) not banned
}"""
SCHEMAS = [compile_schema(SCHEMA), compile_schema(SCHEMA.replace(" not banned", "")), None]

ROWS = [f"doc:{number}#viewer@user:ann" for number in range(9)]

USUAL_NAMES = [
    *[("doc", "viewer", "user", "")] * 3,
    ("doc", "viewer", "team", "member"),
    ("doc", "banned", "user", ""),
    ("team", "member", "team", "member"),
]
ODD_CELLS = [
    *("", " ", " x", "x ", "*", "x*", "...", "refused", "x" * 1024, "x" * 1025, "é", "e\u0301", "\0", "\x1c", "\u2028"),
    *("a:b", "doc:x", "user:x", "a@b", "viewer@user:x", "a#member", "member#", "a#", "a$b", "a,b", "a;b", "a\tb"),
    *("7.0", "1.2E+11", "NULL", "'x'", "'7", "'+1", r"\N", "a\\tb", '"x"', '"x\ny"', 'a"b', "x\r", "x\n", "x[c]"),
    *("Total", "id", "who", "entity", "relation", "co-owner", "co_owner", "view", "member", "team", "1doc"),
]

VIEWERS = RowFilter.parse("relation=viewer")

# The header, how a line is made from a relationship's six parts, and the options.
TABLES = {
    "text": ("", "{0}:{1}#{2}@{3}:{4}{6}", FileOptions()),
    "whole": ("relationship", "{0}:{1}#{2}@{3}:{4}{6}", FileOptions()),
    "three": ("entity,relation,subject", "{0}:{1},{2},{3}:{4}{6}", FileOptions()),
    "literal": ("entity,relation,subject", "{0}:{1},{2},{3}:{4}{6}", FileOptions(literal_ids=True)),
    "four": ("A title\nuser;user_relation;relation;object", "{3}:{4};{5};{2};{0}:{1}", FileOptions()),
    "six": (",".join(RelationTuple._fields), "{},{},{},{},{},{}", FileOptions()),
    "five": ("entity_type\tentity_id\trelation\tsubject_type\tsubject_id", "{}\t{}\t{}\t{}\t{}", FileOptions()),
    "ignored": ("note,entity,relation,subject", "{5},{0}:{1},{2},{3}:{4}{6}", FileOptions(ignored_columns=["note"])),
    "template": ("id,who", "{1},{4}", FileOptions(templates=["doc:d{id}#viewer@user:{who}"])),
    "no header": ("", "{1},{4}", FileOptions(columns=["id", "who"], templates=["doc:{id}#banned@user:{who}@x"])),
}  # fmt: skip
GENERAL_TABLES = {
    "times": ("entity,relation,subject,expires", "{0}:{1},{2},{3}:{4}{6},{5}", FileOptions()),
    "conditions": ("entity,relation,subject,condition", "{0}:{1},{2},{3}:{4}{6},{5}", FileOptions()),
    "where": ("entity,relation,subject", "{0}:{1},{2},{3}:{4}{6}", FileOptions(filters=[VIEWERS])),
    "repeated": ("entity,relation,subject,relation", "{0}:{1},{2},{3}:{4}{6},{5}", FileOptions()),
    "two": ("id,who", "{1},{4}", FileOptions(templates=["doc:{id}#viewer@user:{who}", "doc:{id}#banned@user:x"])),
}  # fmt: skip
FORMS = TABLES | GENERAL_TABLES | {"export": TABLES["text"]}


class ModelNode:
    """Records what is written, refuses the id ``refused``, and fails once, at the given write."""

    def __init__(self, fails_at=0):
        self.stored = []
        self.plain = 0
        self._writes_left = fails_at

    def write(self, items):
        self._writes_left -= 1
        if self._writes_left == 0:
            raise ConnectionError
        self.stored += [item for item in items if "refused" not in str(item)]
        return BatchOutcome({item: "no" for item in items if "refused" in str(item)})

    def write_plain(self, rows):
        if "refused" in "".join(rows.texts):
            return None
        self.plain += len(rows)
        return self.write(list(map(parse_item, rows.texts)))

    def stop(self):
        pass


def random_lines(choose, form, *, odd_share):
    header, line, _ = FORMS[form]
    lines = []
    for number in range(40):
        entity_type, relation, subject_type, userset = choose.choice(USUAL_NAMES)
        parts = [entity_type, f"e{number}", relation, subject_type, f"s{number}", userset]
        # The first line decides how a file without a header is read.
        if number and choose.random() < odd_share:
            if choose.random() < 0.15:
                lines.append(
                    choose.choice(["", header or "id,who", ",".join(header.split(",")[::-1]), lines[-1] + ","])
                )
                continue
            parts[choose.choice([0, 1, 1, 2, 3, 4, 4, 5])] = choose.choice(
                [*ODD_CELLS, *[parts[1], "*", "refused"] * 4]
            )
        lines.append(line.format(*parts, parts[5] and f"#{parts[5]}"))
    return [header, *lines] if header else lines


def write_file(file, form, lines, *, line_end="\n", last=""):
    if form == "export":
        items = []
        for line in lines:
            with suppress(InvalidRequest):
                items.append(parse_item(line))
        emitted = []
        write_export(TenantState("t", None, [], [], lambda: iter(items), "", frozenset()), emitted.append)
        lines = [line.removesuffix("\n") for line in emitted]
    file.write_bytes((line_end.join(lines) + last).encode())


def outcome(file, form, node, *, schema, size, in_blocks, folder):
    """Run an import, or resume the one in the folder, and return all that it reports."""
    folder.mkdir(exist_ok=True)
    with ExitStack() as stack:
        stack.enter_context(patch.dict("os.environ", XDG_STATE_HOME=str(folder)))
        stack.enter_context(patch.object(importing, "BATCH_SIZE", size))
        if not in_blocks:
            stack.enter_context(patch.object(bans_first, "blocks_of", lambda source, after, _: source.rows(after)))
        if form == "export":
            source = ExportFile(TextFile(str(file)))
        else:
            source = open_source(str(file), FORMS[form][2], lambda *_: None)
            source.use_schema(schema)
        log = ImportLog([file], 1, folder / "rejected.csv")
        log.resume()
        journal = BatchJournal(folder / "journal", Mock(checkpoint=""), "id")
        journal.resume(log.progress.position)
        log.before_save = journal.mark_complete
        rules = RowRules(schema)

        def run(rows, log, part):
            rows = Mock(["rows", "columns"], rows=rows.rows, columns=()) if rows is source and not in_blocks else rows
            importing.import_rows(rows, rules, node, log, calls=1, on_progress=Mock(), journal=journal, part=part)

        stages = StagedImport(WriteOrder(schema), rules, None, after=0, stops_at_rejected_ban=False)
        try:
            stages.write_bans(source, run)
            stages.write_grants(source, run, log)
        except UnusableFile as error:
            return {"error": str(error)}
    progress = log.progress
    return {
        "stored": list(dict.fromkeys(node.stored)),
        "counts": (progress.position, progress.read, stages.written + progress.written, progress.skipped),
        "rejected": log.rejected_file.read_bytes().partition(b"\n")[2] if progress.rejected else b"",
        "rejected bans": stages.rejected_bans,
        "warnings": list(source.warnings),
    }


def both_outcomes(folder, form, lines, *, schema, size=1):
    write_file(folder / "rows", form, lines)
    return (
        outcome(folder / "rows", form, ModelNode(), schema=schema, size=size, in_blocks=each, folder=folder / str(each))
        for each in (False, True)
    )


@pytest.mark.slow
@settings(deadline=None)
@given(
    form=st.sampled_from(list(FORMS)),
    seed=st.integers(0, 2**32),
    schema=st.sampled_from(SCHEMAS),
    size=st.integers(1, 6),
    line_end=st.sampled_from(["\n", "\r\n", "\r"]),
    has_last_end=st.booleans(),
    fails_at=st.integers(1, 12),
)
def test_blocks_change_no_result(form, seed, schema, size, line_end, has_last_end, fails_at):
    lines = random_lines(random.Random(seed), form, odd_share=0.2)
    with TemporaryDirectory() as scratch:
        file = Path(scratch, "rows")
        write_file(file, form, lines, line_end=line_end, last=line_end * has_last_end)

        def run(node, folder, *, in_blocks=True):
            return outcome(
                file, form, node, schema=schema, size=size, in_blocks=in_blocks, folder=Path(scratch, folder)
            )

        expected = run(ModelNode(), "general", in_blocks=False)
        assert run(ModelNode(), "blocks") == expected

        # Either way of reading resumes what the other has saved.
        node = ModelNode(fails_at)
        try:
            resumed = run(node, "resumed", in_blocks=has_last_end)
        except ConnectionError:
            resumed = run(node, "resumed", in_blocks=not has_last_end)
        for name in expected.keys() & {"stored", "counts", "rejected", "error"}:
            assert resumed[name] == expected[name]


@pytest.mark.parametrize("form", ["text", "three", "four", "six", "five", "ignored", "template", "no header"])
def test_no_odd_cell_changes_the_result(form, tmp_path):
    header, line, _ = FORMS[form]
    usual = ["doc", "e", "viewer", "user", "s", ""]
    # A line break in the middle of a cell would open a quoted cell that never ends.
    cells = [cell for cell in ODD_CELLS if '\ny"' not in cell]
    rows = [usual, *([*usual[:place], cell, *usual[place + 1 :]] for cell in cells for place in range(6))]
    lines = [line.format(*parts, parts[5] and f"#{parts[5]}") for parts in rows]
    general, blocks = both_outcomes(tmp_path, form, [header, *lines] if header else lines, schema=None)
    assert blocks == general
    assert general["stored"]


@pytest.mark.parametrize(
    ("form", "lines", "effect"),
    [
        ("template", ["id,who", "1,ann", "who,id"], "a second header has other columns"),
        ("no header", ["1,ann", "id,who"], "repeats the header"),
        ("template", ["line,reason,id,who", "7,bad,1,ann", "8,bad"], "the file ends within this row"),
        ("text", ["doc:1#co_owner@user:ann", "doc:2#co-owner@user:ann"], "use one spelling"),
    ],
)
def test_a_row_that_only_looks_plain_changes_no_result(tmp_path, form, lines, effect):
    general, blocks = both_outcomes(tmp_path, form, lines, schema=SCHEMAS[0])
    assert blocks == general
    assert effect in str(general)


def test_a_subject_that_is_its_own_entity_is_rejected_behind_a_valid_sample(tmp_path):
    lines = ["team:a#member@team:b#member", "team:a#member@team:a#member"]
    general, blocks = both_outcomes(tmp_path, "text", lines, schema=None, size=2)
    assert blocks == general
    assert b"entity and subject are the same" in general["rejected"]


def test_a_relation_that_takes_conditions_has_no_plain_rows(tmp_path):
    (tmp_path / "schema.zed").write_text(
        "definition user {}\ncaveat open(limit int) { limit > 1 }\n"
        "definition doc { relation viewer: user | user with open }"
    )
    (text,) = open_source(str(tmp_path / "schema.zed"), FileOptions(), lambda *_: None).schemas()
    general, blocks = both_outcomes(tmp_path, "text", ROWS, schema=compile_schema(text))
    assert blocks == general
    assert list(map(type, general["stored"])) == [PatternChange] * len(ROWS)


def test_a_resumed_import_sends_no_plain_row_again(tmp_path):
    write_file(tmp_path / "rows", "text", [f"doc:{number}#banned@user:ann" for number in range(9)])
    node = ModelNode(fails_at=3)
    run = partial(outcome, tmp_path / "rows", "text", node, schema=SCHEMAS[0], size=2, in_blocks=True, folder=tmp_path)
    with pytest.raises(ConnectionError):
        run()
    assert run()["stored"] == node.stored
    assert len(node.stored) == 9


@pytest.mark.parametrize("form", [*TABLES, "export"])
def test_the_usual_rows_of_a_file_are_written_in_blocks(form, tmp_path):
    file = tmp_path / "rows"
    write_file(file, form, random_lines(random.Random(0), form, odd_share=0), line_end="\r\n")
    node = ModelNode()
    result = outcome(file, form, node, schema=None, size=5, in_blocks=True, folder=tmp_path)
    assert node.plain == len(result["stored"]) == 40


@pytest.fixture
def imports(empty, monkeypatch):
    """Imports the rows in three batches, and returns the methods that have written them."""
    monkeypatch.setattr(importing, "BATCH_SIZE", 3)
    empty("schema", "write", "-", stdin=SCHEMA.replace(" not banned", ""))

    def run():
        with answered_calls() as calls:
            assert "9 written" in empty("import", "-", "--calls=1", stdin="\n".join(ROWS)).stderr
        assert stored(empty) == ROWS
        return [call.method for call in calls if call.tuples]

    return run


def refusing(monkeypatch, code):
    """Answer every call that writes text with an error, and return a list of those calls."""
    perform = NodeClient.perform
    refused = []

    def performing(node, step, *rest):
        if getattr(step, "method", "") == IMPORT:
            refused.append(step)
            raise CallFailed("refused", code)
        return perform(node, step, *rest)

    monkeypatch.setattr(NodeClient, "perform", performing)
    return refused


def test_a_node_gets_plain_rows_as_text_once_their_names_are_known(imports):
    assert imports() == [WRITE, IMPORT, IMPORT]


@pytest.mark.parametrize(("code", "tries"), [(grpc.StatusCode.UNIMPLEMENTED, 1), (grpc.StatusCode.NOT_FOUND, 2)])
def test_rows_that_a_server_does_not_take_as_text_are_written_through_base_v1(imports, monkeypatch, code, tries):
    refused = refusing(monkeypatch, code)
    assert imports() == [WRITE] * 3
    assert len(refused) == tries
