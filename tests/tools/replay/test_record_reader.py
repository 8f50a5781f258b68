from __future__ import annotations

import gzip
import json
from pathlib import Path
from secrets import token_hex

import pytest

from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.replay.record_reader import LoggedCheck, RecordReader

RECORD = {
    "id": "1",
    "time": "2026-12-01T09:00:00Z",
    "tenant_id": "acme",
    "entity": "document:plan",
    "permission": "view",
    "subject": "user:ann",
    "can": "CHECK_RESULT_ALLOWED",
    "context": {"data": {"hour": 9}},
    "snap_token": "abc",
    "sampling_rate": 0.5,
    "depth": 7,
}
LINE = json.dumps(RECORD)
CAMEL = json.dumps(
    {
        ("tenantId" if name == "tenant_id" else "snapToken" if name == "snap_token" else name): value
        for name, value in RECORD.items()
    }
)


def reader_of(*files: Path, tenant: str = "") -> RecordReader:
    return RecordReader([str(file) for file in files], tenant=tenant, default_tenant="t1")


def records(file: Path) -> list[LoggedCheck]:
    return list(reader_of(file))


@pytest.mark.parametrize(
    "content",
    [
        f"{LINE}\n{LINE}\n".encode(),
        f"\n{LINE}\r\n\r\n{LINE}".encode("utf-16"),
        gzip.compress(f"{LINE}\n".encode()) + gzip.compress(f"{LINE}\n".encode()),
        f"[\n  {LINE},\n  {LINE}\n]\n".encode("utf-8-sig"),
        "\n".join(json.dumps(RECORD, indent=2) for _ in range(2)).encode(),
        json.dumps([RECORD, RECORD], indent=4).encode(),
        json.dumps([RECORD, RECORD]).encode(),
        f'{{"result": {{"decision": {LINE}}}}}\n{{"decision": {LINE}}}\n'.encode(),
        f"{CAMEL}\n{CAMEL}\n".encode(),
    ],
    ids=["lines", "utf-16", "gzip", "list", "spread", "spread-list", "one-line", "stream", "camel"],
)
def test_records_are_read_in_all_supported_formats(tmp_path: Path, content: bytes) -> None:
    file = tmp_path / "decisions"
    file.write_bytes(content)
    reader = reader_of(file)
    first, second = reader
    assert first == second
    decision = first.decision
    assert (first.time, decision.tenant_id, decision.entity, decision.subject) == (
        "2026-12-01T09:00:00Z",
        "acme",
        "document:plan",
        "user:ann",
    )
    assert (decision.can, decision.snap_token, decision.depth) == (CHECK_RESULT_ALLOWED, "abc", 7)
    assert decision.context.data["hour"] == 9
    assert (reader.damaged_count, reader.share_read()) == (0, 1)


def test_a_damaged_line_is_named_and_the_others_count(tmp_path: Path) -> None:
    file = tmp_path / "decisions.jsonl"
    file.write_text(f'{LINE}\n{LINE[:50]}\n{{"entity": "a:1"}}\n17\n{LINE}\n')
    reader = reader_of(file)
    assert len(list(reader)) == 2
    assert reader.damaged_count == 3
    assert [damage.place for damage in reader.damaged] == [f"{file}:{line}" for line in (2, 3, 4)]
    assert [damage.reason.split(":")[0] for damage in reader.damaged] == [
        "is no JSON",
        "is no record",
        "is no record, but another JSON value",
    ]


def test_a_file_may_end_within_the_record_that_is_being_written(tmp_path: Path) -> None:
    file = tmp_path / "decisions.jsonl"
    file.write_text(f"{LINE}\n{LINE[:50]}")
    reader = reader_of(file)
    assert len(list(reader)) == 1
    assert (reader.cut, reader.damaged_count) == ([str(file)], 0)


@pytest.mark.slow
def test_a_truncated_compressed_file_yields_its_readable_records(tmp_path: Path) -> None:
    file = tmp_path / "decisions.jsonl.gz"
    lines = "".join(f"{json.dumps({**RECORD, 'id': token_hex(500)})}\n" for _ in range(2000))
    file.write_bytes(gzip.compress(lines.encode())[:-1000])
    reader = reader_of(file)
    assert 1000 < len(list(reader)) < 2000
    assert reader.damaged[0].reason.startswith("the rest is lost")


@pytest.mark.parametrize(
    ("field", "value", "reason"),
    [
        ("can", "perhaps", "'perhaps' is no answer of a check"),
        ("tenant_id", "a/b", "'a/b' cannot be the id of a tenant"),
        ("subject", None, "it has no 'subject'"),
        ("entity", 5, "is no record"),
        ("arguments", "x", "expected a list, got 'x'"),
        ("context", {"data": 5}, "is no record"),
        ("subject", "user:\ud800", "is no record"),
    ],
)
def test_a_record_with_a_value_of_another_kind_is_damaged(
    tmp_path: Path, field: str, value: object, reason: str
) -> None:
    file = tmp_path / "decisions.jsonl"
    file.write_text(f"{LINE}\n{json.dumps({**RECORD, field: value})}\n")
    reader = reader_of(file)
    assert len(list(reader)) == 1
    assert reason in reader.damaged[0].reason


@pytest.mark.parametrize("content", ["entity,permission\na,b\n", "hello", "x\n" * 200, "<html>\n</html>"])
def test_a_file_of_another_format_is_rejected_with_a_reason(tmp_path: Path, content: str) -> None:
    file = tmp_path / "table.csv"
    file.write_text(content)
    with pytest.raises(UnusableFile, match="expected records of a decision log") as caught:
        records(file)
    assert f"{file}:1: is no JSON" in str(caught.value)


def test_only_records_of_the_wanted_tenant_are_read(tmp_path: Path) -> None:
    file = tmp_path / "decisions.jsonl"
    other = {name: value for name, value in RECORD.items() if name != "tenant_id"}
    file.write_text(f"{LINE}\n{json.dumps(other)}\n")
    assert [check.decision.tenant_id for check in records(file)] == ["acme", "t1"]
    reader = reader_of(file, tenant="zoo")
    assert [check.decision.tenant_id for check in reader] == ["zoo"]  # a record that names none
    assert reader.other_tenants == {"acme"}


def test_a_record_may_lack_its_answer(tmp_path: Path) -> None:
    file = tmp_path / "decisions.jsonl"
    answers = [None, "denied", 2, "CHECK_RESULT_UNSPECIFIED"]
    file.write_text("".join(f"{json.dumps({**RECORD, 'can': answer})}\n" for answer in answers))
    assert [check.decision.can for check in records(file)] == [0, CHECK_RESULT_DENIED, CHECK_RESULT_DENIED, 0]
